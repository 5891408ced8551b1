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

// isCheckoutOf reports whether gitDir is the .git of root, or lists root as a worktree. A pointer to it proves nothing.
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

// isOwnClone is wasClonedHere with a memory, because git gc eventually deletes the evidence. state may be empty.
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

// firstCheckout matches the start of a reflog, and captures its time and action.
var firstCheckout = regexp.MustCompile(`^0+ [^\t\n]*> (\d+) [-+]\d+\t?(\w*)`)

// wasClonedHere tells a clone from an unpacked or copied one, by times that only the kernel sets. A tool that restores
// modification times gives itself away on the config file. With any other tool, the archive's author would have to
// put the moment of unpacking in the reflog. A first commit doesn't count, since people commit what they've unpacked.
func wasClonedHere(gitDir string) bool {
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
