#!/usr/bin/env bash
# Packages one of the test server libraries, with the tools from `make fetch`.
#
#   package.sh python|java|agent|central|go <version> <binaries> <output directory>
#   package.sh jars <output directory>
#
# The static programs are <binaries>/x86_64/oxkeeper and <binaries>/aarch64/oxkeeper; one is enough.
# The java and go archives are for local use, and always have the names that the documentation gives.
# central is the Maven bundle under the configured group ID.
# jars builds the agent and the Maven repository without a binary, and needs only a JDK and Maven.
set -euo pipefail

fail() {
    echo "package.sh: $1" >&2
    exit 2
}

[[ $# = 4 && $1 =~ ^(python|java|agent|central|go)$ && -n $2 || $# = 2 && $1 = jars && -n $2 ]] ||
    fail "usage: package.sh python|java|agent|central|go <version> <binaries> <output directory>
   or: package.sh jars <output directory>"
here=$(cd "$(dirname "$0")" && pwd)
root=$(realpath "$here/../..")
cache=$(realpath -m "${OX_CACHE:-$root/.cache}")
output=$(realpath -m "${!#}")
names=$root/docker/release/names.sh
repository=$("$names" repository)
libraries=$cache/peers/curator
artifacts=(oxkeeper-test oxkeeper-curator-test oxkeeper-zookeeper-test)

machines=()
if [ "$1" = jars ]; then
    version=$("$names" version)
else
    version=$2 binaries=$(realpath -m "$3")
    for machine in x86_64 aarch64; do
        [ ! -x "$binaries/$machine/oxkeeper" ] || machines+=("$machine")
    done
    [ ${#machines[@]} != 0 ] || fail "no oxkeeper binary in $binaries: run make dist-binaries"
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$output"

needs() { # directory of the cache
    [ -f "$cache/$1/.stamp" ] || fail "$cache/$1 is missing or incomplete: run make fetch"
}

archive() { # directory in $work, name
    tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -czf "$output/$2-$version.tar.gz" "$1"
}

notice() { # machine
    (cd "$root" && docker/packages/notice.sh "$1")
}

pack_python() {
    needs test-servers/python
    cd "$root"
    for machine in "${machines[@]}"; do
        notice "$machine" >"$work/NOTICE.txt"
        OXKEEPER_WHEEL_BIN=$binaries/$machine/oxkeeper OXKEEPER_WHEEL_NOTICE=$work/NOTICE.txt \
            OXKEEPER_WHEEL_PLATFORM=manylinux2014_$machine.musllinux_1_1_$machine \
            "$cache/test-servers/python/bin/python" -B -m hatchling build -t wheel -d "$output"
    done
}

pack_java() {
    compile_release
    maven_repository "$("$names" maven-group "")"
    archive oxkeeper-maven oxkeeper-maven
}

pack_central() {
    if [ -z "$repository" ]; then
        echo "dist: the Maven Central bundle ... skipped: no repository is set in Cargo.toml"
        return
    fi
    compile_release
    maven_repository "$("$names" maven-group)"
    jar cMf "$output/oxkeeper-maven-central-$version.zip" -C "$work/oxkeeper-maven" .
}

pack_agent() {
    compile_release
    agent_jar "$output/oxkeeper-agent-$version.jar"
}

pack_jars() {
    command -v javac >/dev/null || fail "javac not found: install JDK 11 or later"
    if [ ! -f "$libraries/.stamp" ]; then
        command -v mvn >/dev/null || fail "mvn not found: install Maven"
        libraries=$work/libraries
        mvn -B -q -f "$root/compat-tests/drivers/java/pom-curator-tests.xml" -Dcurator.version=5.9.0 \
            dependency:copy-dependencies -DoutputDirectory="$libraries"
    fi
    compile -nowarn
    agent_jar "$output/oxkeeper-agent.jar"
    for name in "${artifacts[@]}"; do
        artifact "$("$names" maven-group "")" "$name"
    done
    cp -R "$work/oxkeeper-maven" "$output"
    echo "built $output/oxkeeper-agent.jar and $output/oxkeeper-maven"
}

# Runs javac or javadoc on an artifact's sources.
java_tool() { # tool, artifact, options...
    local sources
    mapfile -t sources < <(find "$here/java/$2/src" -name '*.java')
    "$1" -J-XX:TieredStopAtLevel=1 --release 8 -cp "$work/oxkeeper-test:$libraries/*" "${@:3}" "${sources[@]}"
}

# Writes the contents of each jar to $work/<artifact>, and those of the agent to $work/agent.
compile() { # javac options...
    local name file hook=oxkeeper/test/hook
    for name in "${artifacts[@]}"; do
        install -D -m 644 "$root/LICENSE" "$work/$name/META-INF/LICENSE"
        java_tool javac "$name" -g "$@" -d "$work/$name"
        [ ! -d "$here/java/$name/resources" ] || cp -R "$here/java/$name/resources/." "$work/$name"
        # BundledClasses.java reads these copies.
        find "$work/$name" -name '*.class' ! -path "*/$hook/*" -printf '%P\n' | while read -r file; do
            install -D -m 644 "$work/$name/$file" "$work/agent/META-INF/oxkeeper/${file%.class}.classdata"
        done
    done
    # The dependency's jar is an agent too.
    cp -R "$work/agent/." "$work/oxkeeper-zookeeper-test"
    install -D -m 644 -t "$work/agent/$hook" "$work/oxkeeper-zookeeper-test/$hook"/*
    rm "$work/agent/$hook/ClassPathCheck.class"
    cp "$root/LICENSE" "$work/agent/META-INF"
}

# Compiles with lints, and adds the binaries.
compile_release() {
    needs peers/curator
    compile -Xlint:all,-classfile,-options,-path -Werror
    local program
    for machine in "${machines[@]}"; do
        program=$work/oxkeeper-test/oxkeeper/test/Linux-$machine/oxkeeper
        install -D "$binaries/$machine/oxkeeper" "$program"
        echo "$(sha256sum <"$program" | cut -c 1-32) $(stat -c %s "$program")" >"$program.id"
        notice "$machine" >"$(dirname "$program")/NOTICE.txt"
        cp -Rl "$(dirname "$program")" "$work/agent/oxkeeper/test"
    done
}

agent_jar() { # file
    jar --create --file "$1" --manifest "$here/java/oxkeeper-zookeeper-test/manifest.txt" -C "$work/agent" .
}

# Writes a Maven repository with all artifacts to $work/oxkeeper-maven.
maven_repository() { # group ID
    artifact "$1" oxkeeper-test -protected
    # Its classes are internal to Curator's package.
    artifact "$1" oxkeeper-curator-test -package
    artifact "$1" oxkeeper-zookeeper-test -public
}

artifact() { # group ID, name, the visibility that javadoc includes (omit it to skip sources and javadoc)
    local stem=$work/oxkeeper-maven/${1//.//}/$2/$version/$2-$version file manifest=()
    mkdir -p "$(dirname "$stem")"
    [ ! -f "$here/java/$2/manifest.txt" ] || manifest=(--manifest "$here/java/$2/manifest.txt")
    jar --create --file "$stem.jar" "${manifest[@]}" -C "$work/$2" .
    if [ $# = 3 ]; then
        java_tool javadoc "$2" "$3" -quiet -notimestamp -Xdoclint:all,-missing -d "$work/$2-javadoc"
        jar cf "$stem-sources.jar" -C "$here/java/$2/src" . -C "$work/$2" META-INF/LICENSE
        jar cf "$stem-javadoc.jar" -C "$work/$2-javadoc" .
    fi
    sed "/<!--/d; s/@GROUP@/$1/; s/@VERSION@/$version/; s|@REPOSITORY@|$repository|" "$here/java/$2/pom.xml.in" >"$stem.pom"
    [ -n "$repository" ] || sed -i '/<scm>/,/<\/scm>/d; /<url><\/url>/d' "$stem.pom"
    for file in "$stem"*; do
        sha1sum <"$file" | cut -d ' ' -f 1 >"$file.sha1"
        md5sum <"$file" | cut -d ' ' -f 1 >"$file.md5"
    done
}

pack_go() {
    install -D -m 644 -t "$work/zktest" "$here"/go/* "$root/LICENSE"
    sed -i "s|^module .*|module $("$names" go-module "")|" "$work/zktest/go.mod"
    archive zktest oxkeeper-go
}

"pack_$1"
