package e2e

// checkContainerLimits checks the size of /dev/shm and the number of cores, and that the end of a job names the limit of
// processes that the job has reached.
func (d *daemon) checkContainerLimits() {
	d.T.Helper()
	r := d.submitJob("shared", "df -m /dev/shm | awk 'END {print $2}'; nproc", "--cpus", "1")
	equal(d.T, "MiB of /dev/shm with 128 MiB of memory, and cores", r.Stdout, "64\n1\n")
	r = d.submitJob("forks", "i=0; while [ $i -lt 99 ]; do sleep 9 & i=$((i+1)); done; exit 4", "--pids-limit", "64")
	if r.Code == 0 {
		d.T.Error("100 processes have started, want at most 64")
	}
	wantText(d.T, r.Stderr, "forks failed: hit the process and thread limit (64)")
}
