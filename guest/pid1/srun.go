package pid1

import (
	"fmt"
	"os"
	"os/exec"

	spec "berth/model/process"
	"berth/runtime/diagnose"
)

// Batch scripts written for Slurm call srun, which doesn't exist here. A script with "srun train >log 2>&1 & wait" then
// exits with 0 and prints nothing. To catch that, every bash loads a hook that records calls to srun. Unlike a fake
// srun, the hook doesn't make "command -v srun" or the submitit library think that Slurm is installed.

const (
	srunHook   = spec.ActivateDir + "/srun.sh"
	srunRecord = "/dev/shm/.berth-srun" // written by the hook; /dev/shm is writable by all, and empty in each run

	// srunOptionalVariable can be set to 1 to let a job succeed after it has tried to call srun.
	srunOptionalVariable = "SRUN_OPTIONAL"

	srunAdvice = "Remove srun and its options from the script. If it has a fallback, add -e " + srunOptionalVariable + "=1"
)

// watchSrun sets BASH_ENV so that every bash that the command starts loads the hook. Call it after activate.Install,
// which writes the hook's file.
func watchSrun() {
	if os.Getenv(srunOptionalVariable) == "1" || os.Getenv("BASH_ENV") == srunHook {
		return
	}
	if _, err := exec.LookPath("bash"); err != nil {
		return
	}
	hook, _ := os.ReadFile(srunHook) // an unreadable hook counts as empty
	if len(hook) == 0 {
		return
	}

	// Save the user's own BASH_ENV for the hook. Setenv only fails for invalid input.
	_ = os.Setenv("BERTH_BASH_ENV", os.Getenv("BASH_ENV"))
	_ = os.Setenv("BASH_ENV", srunHook)
}

// blameSrun returns the container's exit code, given the command's. If the hook recorded a call to srun, it prints the
// call and turns success into failure.
func blameSrun(code int) int {
	call, err := os.ReadFile(srunRecord)
	if err != nil {
		return code
	}

	fmt.Fprintf(os.Stderr, "berth: a step never ran: %s%s\n", call, srunAdvice)
	if code == 0 {
		return diagnose.ExitNotFound
	}
	return code
}
