package pid1

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// RunInSubdirectory implements `berth-helper cd`: it changes to dir and replaces this process with the command. It must
// be the last step before init, and only returns after an error.
func RunInSubdirectory(dir string, command []string) int {
	fail := func(err error) int {
		fmt.Fprintf(os.Stderr, "berth: can't start in subdirectory %s: %v\nCheck that .gitignore and .berthignore don't exclude it\n", dir, err)
		return 1
	}

	root, err := os.Getwd()
	if err != nil {
		return fail(err)
	}
	if err := os.Chdir(dir); err != nil {
		return fail(err)
	}
	if err := os.Setenv("PWD", filepath.Join(root, dir)); err != nil {
		return fail(err)
	}

	// The image's entrypoint may use paths relative to the original directory, so make those absolute.
	runsInit := len(command) > 2 && command[0] == os.Args[0] && command[1] == "init"
	if runsInit {
		// args.entrypoint is a slice of command, so anchorFiles edits the command in place.
		args, _ := ParseArgs(command[2:])
		anchorFiles(args.entrypoint, root)
	}
	return Exec(command)
}

// anchorFiles replaces each word of entrypoint that names a regular file in root with that file's absolute path. For
// example, "python main.py" becomes "python ROOT/main.py".
func anchorFiles(entrypoint []string, root string) {
	for i, word := range entrypoint {
		foundViaPATH := i == 0 && !strings.Contains(word, "/")
		if foundViaPATH || filepath.IsAbs(word) {
			continue
		}

		info, err := os.Stat(filepath.Join(root, word))
		if err == nil && info.Mode().IsRegular() {
			entrypoint[i] = filepath.Join(root, word)
		}
	}
}
