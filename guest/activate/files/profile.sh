# berth: keeps the container's environment active in login shells.
eval "$(/.berth/helper activate)"
# The user's startup files run after this one, so do it again afterward.
if [ -n "${BASH_VERSION-}" ]; then
	case $- in
	*i*) . /.berth/activate/interactive.sh ;;
	*) ! shopt -q login_shell || _berth_bash_env=${_berth_bash_env-${BASH_ENV-}} BASH_ENV=/.berth/activate/bashenv.sh ;;
	esac
fi
