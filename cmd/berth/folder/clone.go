package folder

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"berth/cmd/berth/output"
)

// gitDelay is how long git may take from reading the clock or writing a file to putting that file in place.
const gitDelay = 5 * time.Second

// isCheckoutOf reports whether gitDir is root's own .git directory, or lists root as one of its worktrees. It isn't
// enough that root points to gitDir, because anyone can write such a pointer.
func isCheckoutOf(root, gitDir string) bool {
	if gitDir == filepath.Join(root, ".git") {
		return true
	}

	worktrees, _ := os.ReadDir(filepath.Join(gitDir, "worktrees")) // there may be none
	for _, w := range worktrees {
		dir := filepath.Join(gitDir, "worktrees", w.Name())
		if back := readSmallFile(filepath.Join(dir, "gitdir")); back != "" && resolveFrom(dir, filepath.Dir(back)) == root {
			return true
		}
	}
	return false
}

// isOwnClone is like wasClonedHere, but remembers a positive answer in the state directory, because git gc eventually
// deletes the evidence. If state is empty, nothing is remembered.
func isOwnClone(gitDir, state, id string) bool {
	file := filepath.Join(state, "clones", id)
	birth := (&Folder{Path: gitDir}).birth()
	canRemember := state != "" && birth != ""
	if canRemember && readSmallFile(file) == birth {
		return true
	}

	isOwn := wasClonedHere(gitDir)
	if isOwn && canRemember {
		_ = output.WritePrivate(file, []byte(birth)) // the next command tries again
	}
	return isOwn
}

// firstCheckout matches the first entry of a reflog, and captures its time and action.
var firstCheckout = regexp.MustCompile(`^0+ [^\t\n]*> (\d+) [-+]\d+\t?(\w*)`)

// wasClonedHere tells a real clone from one that was unpacked or copied, using timestamps that only the kernel sets.
func wasClonedHere(gitDir string) bool {
	// A tool that restores modification times leaves the config file with one from before the file existed.
	config := filepath.Join(gitDir, "config")
	logs := filepath.Join(gitDir, "logs")
	info, err := os.Lstat(config)
	created, changed := kernelTimes(config)
	if created.IsZero() {
		created = changed.Add(-gitDelay)
	}
	if err != nil || !info.Mode().IsRegular() || info.ModTime().Before(created) || info.ModTime().After(changed) {
		return false
	}

	reflog := filepath.Join(logs, "HEAD")
	entry := firstCheckout.FindStringSubmatch(readSmallFile(reflog))
	if entry == nil || entry[2] == "commit" || resolveFrom(logs, "HEAD") != reflog {
		return false
	}

	seconds, _ := strconv.ParseInt(entry[1], 10, 40) // too large a number is far from any file's time
	isThen := func(t time.Time) bool { return t.Sub(time.Unix(seconds, 0)).Abs() < gitDelay }
	created, changed = kernelTimes(logs)
	return isThen(created) || isThen(changed)
}
