# The first process of a run's namespaces: sets up the hosts, and reaps the servers that exit.
# Usage: bash inside.sh PROGRAM DIRECTORY [OPTION...]
set -euo pipefail
soak=$(dirname "$0")
source "$soak/../../crates/tessera/tests/servers/production/hosts.sh" "$1"

# The hosts keep their data on disk instead of in memory, and their logs where they outlive the run.
for host in host{1..8}; do
    mkdir -p "$2/scratch/data/$host" "$2/logs/$host"
    mount --bind "$2/scratch/data/$host" "/run/hosts/$host/lib"
    ln -s -t "/run/hosts/$host" "$2/logs/$host"/tessera@{6379..6381}.log
done
"$2/scratch/venv/bin/python" -Bu "$soak/runner.py" "${@:2}"
