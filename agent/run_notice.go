package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/containerspec"
	"berth/agent/guard"
	"berth/model"
)

// Each run has a notice directory on the host, which its container sees at /run/berth. The agent uses it to pass files
// to a running container: the notice itself, the authorized SSH keys, and the hostfiles that list the other containers
// of a distributed job.

// notice is the JSON file that tells a container when and why it will be stopped.
type notice struct {
	Warnings []model.Warning `json:"warnings"`
	Stopping *stopNotice     `json:"stopping,omitempty"`
}

// stopNotice tells a container that it was sent SIGTERM.
type stopNotice struct {
	Reason  string    `json:"reason"`
	Message string    `json:"message"`
	KillAt  time.Time `json:"kill_at"` // wall clock, in whole seconds
}

func (n notice) encode() string {
	if n.Warnings == nil {
		n.Warnings = []model.Warning{}
	}
	text, err := json.Marshal(n)
	if err != nil {
		panic(fmt.Sprintf("agent: encode notice: %v", err)) // only a year above 9999 can't be encoded
	}
	return string(text) + "\n"
}

// warningNotice returns the notice for a run that isn't stopping, which holds only its warnings.
func warningNotice(a *model.Assignment) string { return notice{Warnings: a.Warnings}.encode() }

// expiryNotice returns the notice to show when the run reaches its deadline. Deadlines are enforced by the guard, a
// separate process. The agent gives the guard this text in advance, and the guard writes the file when it sends
// SIGTERM.
func (r *runner) expiryNotice(in *input, deadline checkpoint.Deadline) string {
	report := in.expiryReport()
	n := notice{
		Warnings: in.assignment.Warnings,
		Stopping: &stopNotice{
			Reason:  report.Reason,
			Message: report.Message,
			KillAt:  r.toWallClock(milliseconds(deadline.Kill)),
		},
	}
	if text := n.encode(); len(text) <= guard.MaxNotice {
		return text
	}

	// The notice is too long for the guard, so leave out the warnings.
	n.Warnings = nil
	return n.encode()
}

// toWallClock converts a time on the boot clock to the wall clock.
func (r *runner) toWallClock(at time.Duration) time.Time {
	return time.Now().Add(at - r.agent.cfg.Boottime()).UTC().Truncate(time.Second)
}

func (a *Agent) noticesDir() string { return filepath.Join(a.cfg.Dir, "notices") }

// noticeDir returns the directory that the run's container sees at /run/berth.
func (a *Agent) noticeDir(run string) string {
	return filepath.Join(a.noticesDir(), filepath.Base(run))
}

func (a *Agent) noticePath(run string) string {
	return filepath.Join(a.noticeDir(run), containerspec.NoticeName)
}

// keysText returns the contents of a run's authorized_keys file. It always ends with a newline, even without keys.
func keysText(a *model.Assignment) string { return strings.Join(a.AuthorizedKeys, "\n") + "\n" }

// writeNoticeAndKeys writes the files that a running container can read: its notice and the SSH keys.
func (r *runner) writeNoticeAndKeys(a *model.Assignment) {
	r.writeNotice(warningNotice(a))

	r.progress.keysText = keysText(a)
	path := filepath.Join(r.agent.noticeDir(r.run), containerspec.AuthorizedKeysName)
	if err := replaceNoticeFile(path, r.progress.keysText); err != nil {
		r.agent.warn("failed to write SSH keys for run", err, "run", r.run)
	}
}

// writeGangFiles writes the hostfiles that tell a run where to find the rest of its gang, the group of runs that make
// up a distributed job.
func (r *runner) writeGangFiles(a *model.Assignment) error {
	for name, text := range containerspec.GangFiles(a) {
		path := filepath.Join(r.agent.noticeDir(r.run), name)
		if err := replaceNoticeFile(path, text); err != nil {
			return fmt.Errorf("write gang hostfile: %w", err)
		}
	}
	return nil
}

// writeNotice replaces the run's notice. A failure is only logged.
func (r *runner) writeNotice(text string) {
	r.progress.noticeText = text
	if err := replaceNoticeFile(r.agent.noticePath(r.run), text); err != nil {
		r.agent.warn("failed to write notice file to /run/berth in the container", err, "run", r.run)
	}
}

// replaceNoticeFile atomically replaces a file, and makes it readable by every user in the container.
func replaceNoticeFile(path, text string) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o755); err != nil { // #nosec G301 -- only root can enter the parent directory
		return err
	}
	if err := os.Chmod(dir, 0o755); err != nil { // #nosec G302 -- independent of the umask
		return err
	}

	file, err := os.CreateTemp(dir, ".new-*")
	if err != nil {
		return err
	}

	_, err = file.WriteString(text)
	err = errors.Join(err, file.Chmod(0o644), file.Close())
	if err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err != nil {
		_ = os.Remove(file.Name()) // removeNotice deletes any leftovers with the directory
	}
	return err
}

func (a *Agent) removeNotice(run string) {
	if err := os.RemoveAll(a.noticeDir(run)); err != nil {
		a.warn("failed to remove run's /run/berth directory; will retry", err, "run", run)
	}
}
