# berth: keeps the container's environment active in login shells.
eval "$(/.berth/helper activate)"
# The user's startup files run after this one, so do it again afterward.
if [ -n "${BASH_VERSION-}" ] && shopt -q login_shell; then
	case $- in
	*i*)
		if [ "$((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1]))" -ge 501 ]; then
			eval "PROMPT_COMMAND[9]='. /.berth/activate/once.sh'" # survives PROMPT_COMMAND=... in .bashrc
		else
			PROMPT_COMMAND=". /.berth/activate/once.sh${PROMPT_COMMAND:+;$PROMPT_COMMAND}"
		fi
		;;
	*) _berth_bash_env=${_berth_bash_env-${BASH_ENV-}} BASH_ENV=/.berth/activate/bashenv.sh ;;
	esac
fi
