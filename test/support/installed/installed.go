// Package installed caches the third-party packages that tests download, so that each set is installed only once.
package installed

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Once returns the absolute path of the directory under root where the packages are installed. If they aren't
// installed yet, it calls install, which must create that directory. Parallel tests and processes wait for each other.
func Once(root string, packages []string, install func(dir string) error) (string, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(root, 0o755); err != nil {
		return "", err
	}

	// Some packages include Go source files. A go.mod file keeps the go command from treating them as part of berth.
	if err := os.WriteFile(filepath.Join(root, "go.mod"), []byte("module installed\n"), 0o644); err != nil {
		return "", err
	}

	// Installed files contain their own absolute path. Hash root too, so that a moved checkout installs them again.
	names := strings.Join(packages, " ")
	sum := sha256.Sum256([]byte(root + " " + names))
	dir := filepath.Join(root, fmt.Sprintf("%.6x", sum))

	lock, err := os.Create(dir + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}

	// The marker is written last, so it only exists after a successful installation.
	marker := filepath.Join(dir, ".complete")
	if _, err := os.Stat(marker); err == nil {
		return dir, nil
	}

	// An interrupted call may have left some of the files.
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	if err := install(dir); err != nil {
		return "", err
	}
	return dir, os.WriteFile(marker, []byte(names+"\n"), 0o644)
}
