#!/usr/bin/env bash
# Ends "make demo" with the made-up lab, which needs no root. The argument says why the steps with real containers were
# left out, and is empty if they have run.
set -euo pipefail
cd "$(dirname "$0")/../../.."
readonly why=${1:-}

tell_left_out() { [[ -z $why ]] || printf '\ndemo: LEFT OUT: the steps with real containers\n    %s\n' "$why"; }

# The lab runs until Ctrl-C for a person at a terminal.
if [[ -t 0 && -t 1 && -z ${CI:-} ]]; then
  tell_left_out
  echo
  exec bin/berthd run --demo
fi

exec {output}< <(exec bin/berthd run --demo 2>&1)
lab=$!
trap 'kill $lab 2>/dev/null || true' EXIT
said=""
while read -r -u $output line && [[ $line != "export BERTH_ADDR="* ]]; do said+=$line$'\n'; done
[[ -n $line ]] || { printf '%sdemo: FAILED: the demo lab failed to start\n' "$said" >&2; exit 1; }
eval "$line"
printf '\n== a demo lab with three simulated nodes\n   $ berth admin node ls; berth queue\n'
{ bin/berth admin node ls && bin/berth queue; } | sed 's/^/   /'
tell_left_out
echo "demo: to see the demo lab in the web UI, run: bin/berthd run --demo"
