# berth: makes an interactive bash activate the container's environment after the user's startup files.
if [[ $- == *c* ]]; then
	# bash -ic shows no prompt, so catch the first command that isn't in a file. With -T, it may be in a subshell.
	set -T
	trap 'case ${BASH_SOURCE-} in "") trap - DEBUG; set +T; eval "$(/.berth/helper activate)" ;; esac' DEBUG
elif ((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] >= 501)); then
	PROMPT_COMMAND[9]='. /.berth/activate/once.sh' # survives PROMPT_COMMAND=... in .bashrc
else
	PROMPT_COMMAND=". /.berth/activate/once.sh${PROMPT_COMMAND:+;$PROMPT_COMMAND}"
fi
