package folder

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"berth/cmd/berth/output"
)

// All clones of a repository share one cache, and berth recognizes a clone by the origin URL in its .git directory.
// That URL can only be trusted if the user's own git wrote it, because a downloaded archive can include a .git
// directory with any URL. The functions in this file check where a .git directory came from.

// maxGitDelay is the longest we expect git to take between reading the clock or writing a file, and moving that file
// into place. It's the tolerance for comparing timestamps.
const maxGitDelay = 5 * time.Second

// isCheckoutOf reports whether gitDir is root's own .git directory, or lists root as one of its worktrees. It isn't
// enough that root points to gitDir, because anyone can write such a pointer.
func isCheckoutOf(root, gitDir string) bool {
	if gitDir == filepath.Join(root, ".git") {
		return true
	}

	worktrees, _ := os.ReadDir(filepath.Join(gitDir, "worktrees")) // there may be none
	for _, w := range worktrees {
		dir := filepath.Join(gitDir, "worktrees", w.Name())
		pointer := readSmallFile(filepath.Join(dir, "gitdir"))
		if pointer != "" && resolveFrom(dir, filepath.Dir(pointer)) == root {
			return true
		}
	}
	return false
}

// isOwnClone is like wasClonedHere, but remembers a positive answer, because git gc eventually deletes the evidence.
// The answer is stored in statePath under id, the ID of gitDir. If statePath is empty, nothing is remembered.
func isOwnClone(gitDir, statePath, id string) bool {
	// The marker file holds gitDir's inode number and creation time, so it won't match a later directory at that path.
	marker := filepath.Join(statePath, "clones", id)
	birth := (&Folder{Path: gitDir}).birth()
	canRemember := statePath != "" && birth != ""
	if canRemember && readSmallFile(marker) == birth {
		return true
	}

	isOwn := wasClonedHere(gitDir)
	if isOwn && canRemember {
		_ = output.WritePrivate(marker, []byte(birth)) // if this fails, the next command tries again
	}
	return isOwn
}

// firstCheckout matches the first entry of a reflog, and captures its time and action.
var firstCheckout = regexp.MustCompile(`^0+ [^\t\n]*> (\d+) [-+]\d+\t?(\w*)`)

// wasClonedHere reports whether git created gitDir on this machine, as opposed to gitDir having been unpacked or
// copied. It relies on timestamps that only the kernel can set.
func wasClonedHere(gitDir string) bool {
	return hasUntouchedConfigTimes(gitDir) && reflogStartsHere(gitDir)
}

// hasUntouchedConfigTimes reports whether the modification time of gitDir's config file lies between the file's
// creation and its last status change. Tools that unpack or copy files often restore their modification times, which
// makes a file appear to have been modified before it was created.
func hasUntouchedConfigTimes(gitDir string) bool {
	config := filepath.Join(gitDir, "config")
	info, err := os.Lstat(config)
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	created, changed := kernelTimes(config)
	if created.IsZero() { // the creation time is unknown
		created = changed.Add(-maxGitDelay)
	}
	return !info.ModTime().Before(created) && !info.ModTime().After(changed)
}

// reflogStartsHere reports whether gitDir's reflog, git's history of HEAD, starts with a checkout on this machine.
func reflogStartsHere(gitDir string) bool {
	logs := filepath.Join(gitDir, "logs")
	reflog := filepath.Join(logs, "HEAD")
	entry := firstCheckout.FindStringSubmatch(readSmallFile(reflog))
	if entry == nil {
		return false
	}

	// A commit doesn't count, because people commit what they've unpacked. Neither does a reflog behind a symlink.
	timestamp, action := entry[1], entry[2]
	if action == "commit" || resolveFrom(logs, "HEAD") != reflog {
		return false
	}

	// That checkout must date from when the logs directory appeared. To forge this, an archive's author would have to
	// predict the moment of unpacking.
	seconds, _ := strconv.ParseInt(timestamp, 10, 40) // an overflow gives a time that matches no file
	checkedOut := time.Unix(seconds, 0)
	created, changed := kernelTimes(logs)
	return created.Sub(checkedOut).Abs() < maxGitDelay || changed.Sub(checkedOut).Abs() < maxGitDelay
}
