# berth: records calls of Slurm's srun, wherever their output goes. See guest/pid1/srun.go.
command_not_found_handle() {
	local error="${BASH_SOURCE[1]:-$0}: line ${BASH_LINENO[0]}: $1: command not found"
	case "$1 ${2-}" in
	"srun --version" | "srun -V" | "srun --help") ;; # only a test for Slurm
	"srun "*) printf '%s\n' "$error" >|/dev/shm/.berth-srun ;;
	esac
	printf '%s\n' "$error" >&2
	return 127
}
eval "_berth_file=\"${BERTH_BASH_ENV-}\"" # bash expands BASH_ENV too
_berth_file=${_berth_file/#\~\//${HOME-}/}
[ ! -r "$_berth_file" ] || . "$_berth_file"
