# berth: activates the container's environment before the first prompt.
_berth_status=$?
[ -n "${_berth_activated-}" ] || eval "$(/.berth/helper activate)"
_berth_activated=1
return $_berth_status
