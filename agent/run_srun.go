package agent

import (
	"os"
	"regexp"

	"berth/model"
)

// missingSrun matches what bash, dash, BusyBox, zsh and wrappers such as nohup print when they can't find Slurm's srun.
var missingSrun = regexp.MustCompile(`[ /'‘]srun['’]?: ((command )?not found|No such file)|command not found: srun\b`)

// srunLogTail is how much of the end of a log is searched, in bytes. A job that wrote more afterward did some work.
const srunLogTail = 8 << 10

// blameMissingSrun fails a job whose script couldn't run srun. Batch scripts usually end in "wait" or "echo done", and
// would otherwise succeed without having done anything. The CLI refuses such scripts, but only sees local files. A stand-in
// for srun isn't an option, because libraries such as submitit look for that program to detect Slurm.
func (w *worker) blameMissingSrun(end *model.RunReport) *model.RunReport {
	if a := w.lastAssignment; a == nil || a.Kind != model.KindJob || end.Reason != model.ReasonExited ||
		!missingSrun.Match(readTail(w.agent.LogPath(w.run), srunLogTail)) {
		return end
	}
	n := *end
	n.Phase = model.PhaseFailed
	n.Message += "; srun isn't available in berth, so its step never ran. Remove srun and its options from the script"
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
