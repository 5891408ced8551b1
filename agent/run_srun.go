package agent

import (
	"os"
	"regexp"
	"slices"

	"berth/model"
	"berth/model/process"
)

// missingSrun matches what bash, dash, BusyBox, zsh and wrappers such as nohup print when they can't find Slurm's srun.
var missingSrun = regexp.MustCompile(`[ /'‘]srun['’]?: ((command )?not found|No such file)|command not found: srun\b`)

// srunLogTail is how much of the end of a log is searched, in bytes. A job that wrote more afterward did some work.
const srunLogTail = 8 << 10

// blameMissingSrun fails a job whose script couldn't run srun. Batch scripts usually end in "wait" or "echo done", and
// would otherwise succeed without having done anything. The CLI only sees local files, and berth's init only
// sees calls from bash.
func (w *worker) blameMissingSrun(end *model.RunReport) *model.RunReport {
	isOptional := func(v process.EnvVar) bool { return v.Name == process.SrunOptionalVariable && v.Value == "1" }
	if a := w.lastAssignment; a == nil || a.Kind != model.KindJob || end.Reason != model.ReasonExited ||
		slices.ContainsFunc(a.Spec.Env, isOptional) || !missingSrun.Match(readTail(w.agent.LogPath(w.run), srunLogTail)) {
		return end
	}
	n := *end
	n.Phase = model.PhaseFailed
	n.Message += "; srun isn't available in berth, so its step never ran. " + process.SrunAdvice
	return &n
}

// readTail returns up to size bytes from the end of a file, or nothing if it can't be read.
func readTail(name string, size int64) []byte {
	file, err := os.Open(name) // #nosec G304 -- the agent's own file
	if err != nil {
		return nil
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil
	}
	tail := make([]byte, min(size, info.Size()))
	n, _ := file.ReadAt(tail, info.Size()-int64(len(tail))) // error ignored: a partial tail will do
	return tail[:n]
}
