#!/usr/bin/env bash
# docs.sh DIRECTORY FILE copies the rows that the suites `matrix`, `peers`, `apps` and `app-suites` wrote to DIRECTORY
# into FILE, between "<!-- begin <table> -->" and "<!-- end <table> -->". Each row gets the version of this checkout.
# A table, client or application without new results is left unchanged.
# docs.sh DIRECTORY prints the results of the applications.
set -euo pipefail
export LC_ALL=C
results=$1
file=${2:-}
version=$("$(dirname "$0")/../docker/release/names.sh" version)

heading() { # table
    local line apps="\`APP=\` | Version | Steps passed"
    case $1 in
    apps) line="$apps | Stall (s): application leader killed | ZooKeeper leader killed | All servers restarted" ;;
    apps-follower) line="$apps | Stall (s): ZooKeeper leader killed | Job restarts | Checkpoints" ;;
    apps-moved) line="$apps | Stall (s): migration | Rollback | Written without loss" ;;
    apps-kraft) line="$apps | Stall (s): until KRaft leads | ZooKeeper leader killed | Finalization" ;;
    apps-repairs) line="$apps | Written without loss" ;;
    app-suites) line="\`APP=\` | Version | Passed | Failed | Skipped | Failed tests" ;;
    *) line="Client | Version | Source | Oxkeeper: passed/failed/skipped | Apache ${APACHE:-3.10.0} | Failed tests" ;;
    esac
    echo "| $line | Oxkeeper |" | sed -E 'p; s/[^|]+/ --- /g'
}

new_rows() { # table
    local row
    for row in "$results/$1"/*; do
        sed "s/\$/ $version |/" "$row"
    done
}

old_rows() { # table
    [ -z "$file" ] || sed -n "/^<!-- begin $1 -->/,/^<!-- end $1 -->/{/^|/p}" "$file" | tail -n +3
}

# Keeps the rows of the clients that have no new row.
without_results() { # table
    awk -F ' [|] ' 'NR == FNR { has_result[$1]; next } !($1 in has_result)' <(new_rows "$1") -
}

# Joins consecutive rows that differ only in the version.
join_versions() {
    awk -F ' [|] ' -v OFS=' | ' '
        { version = $2; $2 = "@" }
        NR > 1 && $0 == row { versions = versions ", " version; next }
        NR > 1 { sub(/@/, versions, row); print row }
        { row = $0; versions = version }
        END { sub(/@/, versions, row); print row }
    '
}

table() { # table
    heading "$1"
    case $1 in
    app*) { new_rows "$1" && old_rows "$1"; } | sort --stable --unique -t '`' -k 2,2 ;;
    *) { new_rows "$1" && old_rows "$1" | without_results "$1"; } | sort -V | join_versions ;;
    esac
}

if [ -z "$file" ]; then
    for name in apps apps-follower apps-moved apps-kraft apps-repairs; do
        [ ! -d "$results/$name" ] || printf '\n%s\n' "$(table $name)"
    done
    printf '\nPairs of figures are Oxkeeper/Apache.\n'
    exit
fi

[ -d "$results" ] || { echo "no results in $results: run 'make compat' or 'make compat-apps' first"; exit 1; }
for name in matrix peers apps apps-follower apps-moved apps-kraft apps-repairs app-suites; do
    grep -qxF "<!-- begin $name -->" "$file" || continue
    [ -d "$results/$name" ] || { echo "no results for $name: its table is unchanged"; continue; }
    TABLE=$(table $name) awk -v name=$name '
        $0 == "<!-- end " name " -->" { inside = 0 }
        !inside { print }
        $0 == "<!-- begin " name " -->" { inside = 1; print ENVIRON["TABLE"] }
    ' "$file" >"$file.new"
    mv "$file.new" "$file"
done
