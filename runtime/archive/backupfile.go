package archive

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	goruntime "runtime"

	"berth/internal/platform"
)

// Every copy follows one rule, in both directions: it discards no content. It doesn't matter who wrote the file that's
// being replaced. Even an earlier copy may be the last one left, if its source has since been overwritten.

// replaceWithBackup backs up a file and calls create to replace it. It returns the backup's name, even after an error,
// or "" if the content didn't change. create must not write to the file in place, because the backup may be a hard link.
func replaceWithBackup(root *os.Root, name string, create func() error) (backup string, err error) {
	backup, err = backUpFile(root, name)
	if err != nil {
		return "", fmt.Errorf("back up the existing file: %w", err)
	}

	createErr := create()
	if hasSameContent(root, name, backup) {
		// The old content is still in place, whether or not create succeeded, so the backup is redundant.
		removeErr := removeBackup(root, backup)
		return "", cmp.Or(createErr, removeErr)
	}
	return backup, createErr
}

// removeBackup deletes a backup that backUpFile has just made.
func removeBackup(root *os.Root, backup string) error {
	if goruntime.GOOS == "windows" {
		// Wine lacks the system call that root.Remove uses. Making the backup has shown that its path stays in root.
		return os.Remove(filepath.Join(root.Name(), backup))
	}
	return root.Remove(backup)
}

// backUpFile backs up a regular file or symlink as NAME.~N~, like "cp --backup=numbered". It returns the backup's name.
func backUpFile(root *os.Root, name string) (string, error) {
	for n := 1; ; n++ {
		backup := fmt.Sprintf("%s.~%d~", name, n)
		if err := duplicate(root, name, backup); !errors.Is(err, fs.ErrExist) {
			return backup, err
		}
	}
}

// duplicate copies a symlink or regular file, using a hard link where possible. It returns fs.ErrExist if the
// destination exists.
func duplicate(root *os.Root, from, to string) error {
	if target, err := root.Readlink(from); err == nil {
		return root.Symlink(target, to)
	}

	err := root.Link(from, to)
	if err != nil && !errors.Is(err, fs.ErrExist) { // some filesystems have no hard links
		return copyToNewFile(root, from, to)
	}
	return err
}

// copyToNewFile copies a file's content to a destination that must not exist yet. It removes a partial copy.
func copyToNewFile(root *os.Root, from, to string) error {
	source, err := root.OpenFile(from, platform.ReadFlags, 0)
	if err != nil {
		return err
	}
	defer source.Close()

	target, err := root.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	_, err = io.Copy(target, source)
	if err := errors.Join(err, target.Close()); err != nil {
		return errors.Join(err, root.Remove(to))
	}
	return nil
}

// hasSameContent reports whether two files have the same content, or two symlinks have the same target. It returns
// false if it can't read both.
func hasSameContent(root *os.Root, a, b string) bool {
	targetA, errA := root.Readlink(a)
	targetB, errB := root.Readlink(b)
	if errA == nil || errB == nil {
		// At least one is a symlink. If the other isn't, its target is empty and can't match.
		return targetA == targetB
	}

	infoA, errA := root.Lstat(a)
	infoB, errB := root.Lstat(b)
	if errA != nil || errB != nil {
		return false
	}
	if !infoA.Mode().IsRegular() || infoA.Size() != infoB.Size() {
		return false
	}
	if os.SameFile(infoA, infoB) {
		return true
	}
	return startsWith(root, a, b)
}

// startsWith reports whether regular file a starts with the whole content of regular file b. It returns false if it
// can't read both.
func startsWith(root *os.Root, a, b string) bool {
	infoA, errA := root.Lstat(a)
	infoB, errB := root.Lstat(b)
	if errA != nil || errB != nil {
		return false
	}
	if !infoA.Mode().IsRegular() || !infoB.Mode().IsRegular() || infoA.Size() < infoB.Size() {
		return false
	}

	sumA, errA := hashStart(root, a, infoB.Size())
	sumB, errB := hashStart(root, b, infoB.Size())
	return errA == nil && errB == nil && bytes.Equal(sumA, sumB)
}

// hashStart hashes the first size bytes of a file.
func hashStart(root *os.Root, name string, size int64) ([]byte, error) {
	file, err := root.OpenFile(name, platform.ReadFlags, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	sum := sha256.New()
	_, err = io.CopyN(sum, file, size)
	return sum.Sum(nil), err
}
