#!/usr/bin/env bash
# Prints the distribution of the ratios in a file, which has one on each line.
set -euo pipefail

LC_ALL=C sort -n "$1" | awk '
    function at(share) { return ratios[int(1.5 + share * (NR - 1))] }
    { ratios[NR] = $1 }
    END {
        if (NR > 0)
            printf "Ratio to Apache in %d groups: minimum %s, 10%% %s, median %s, 90%% %s, maximum %s\n",
                NR, at(0), at(0.1), at(0.5), at(0.9), at(1)
    }'
