# berth: activates the container's environment after the startup files of bash -lc.
BASH_ENV=${_berth_bash_env-}
[ ! -r "$BASH_ENV" ] || . "$BASH_ENV"
eval "$(/.berth/helper activate)"
