#!/usr/bin/env bash
# Ends "make demo" with the simulated lab, which doesn't need root. The first argument says why demo.sh was skipped, and
# is empty if it ran. The second is an address to listen on, if the user asked for one.
set -euo pipefail
cd "$(dirname "$0")/../../.."
readonly why=${1:-} listen=${2:-}
unset "${!BERTH@}" # the caller's settings may point at a real cluster

tell_left_out() { [[ -z $why ]] || printf '\ndemo: LEFT OUT: the steps with real containers\n    %s\n' "$why"; }

# The lab runs until Ctrl-C for a person at a terminal, or one who has asked for an address.
if [[ -n $listen || -t 0 && -t 1 && -z ${CI:-} ]]; then
  tell_left_out
  echo
  exec bin/berthd run --demo ${listen:+--http-listen "$listen"}
fi

exec {output}< <(exec bin/berthd run --demo 2>&1)
lab=$!
trap 'kill $lab 2>/dev/null || true' EXIT
said=""
while read -r -u $output line && [[ $line != "export BERTH_ADDR="* ]]; do said+=$line$'\n'; done
[[ -n $line ]] || { printf '%sdemo: FAILED: the demo lab failed to start\n' "$said" >&2; exit 1; }
eval "$line"
tables=$(bin/berth admin node ls && bin/berth queue)
[[ -z $why ]] || printf '\nA lab with three simulated nodes\n$ berth admin node ls; berth queue\n%s\n' "$tables"
tell_left_out
echo "To explore a simulated three-node lab in the web UI: bin/berthd run --demo"
