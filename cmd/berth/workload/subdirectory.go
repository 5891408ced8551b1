package workload

import (
	"os"
	"path"
	"path/filepath"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
)

// berth.yaml can name a directory to upload, called the upload's root, and the user can run berth from anywhere below
// it. This file keeps relative paths in the user's command pointing to the right files in that case.

// subdirectory returns the path of the current directory relative to the upload's root. It returns "" if the current
// directory isn't below the root, or if the root doesn't come from berth.yaml.
func (u *uploadFlags) subdirectory(env local.Env) string {
	if !u.isFromFile() {
		return ""
	}

	// If either path can't be resolved, Rel fails too.
	root, _ := resolvePath(env, u.dir)
	here, _ := resolvePath(env, ".")
	rel, err := filepath.Rel(root, here)
	if err != nil || rel == "." || !filepath.IsLocal(rel) {
		return ""
	}
	return filepath.ToSlash(rel)
}

// useSubdirectory makes a command given on the command line start in the uploaded copy of the current directory. It
// sets the request's CommandDir rather than WorkDir, which must remain the upload's root: that's where berth sync and
// berth.yaml's setup put their files.
func (n *createFlags) useSubdirectory(a *cli.App, command []string) error {
	dir := n.upload.subdirectory(a.Env)
	if dir == "" || len(command) == 0 {
		return nil
	}

	// An entrypoint from berth.yaml expects to start at the upload's root, so stay there and only check the arguments.
	hasEntrypoint := strings.Join(n.request.Entrypoint, "") != "" // [""] only clears the image's entrypoint
	setOnCommandLine := n.typed.Entrypoint != nil
	if hasEntrypoint && !setOnCommandLine {
		return n.upload.checkArguments(a.Env, command)
	}

	a.PrintNote("The command starts in subdirectory %s", dir)
	n.request.CommandDir = dir

	// Resolve --results against the subdirectory too, if it's set (Clean turns "" into "."). Leave "." and absolute
	// paths for the server to refuse.
	results := n.typed.ResultsDir
	if path.Clean(results) != "." && !path.IsAbs(results) {
		n.request.ResultsDir = path.Join(dir, results)
	}
	return nil
}

// checkArguments rejects arguments that name a file relative to the current directory, because they would refer to a
// different file in a command that starts at the upload's root.
func (u *uploadFlags) checkArguments(env local.Env, arguments []string) error {
	dir := u.subdirectory(env)
	if dir == "" {
		return nil
	}

	for _, argument := range arguments {
		_, value, _ := strings.Cut(argument, "=") // the path may be in --flag=value
		for _, name := range []string{argument, value} {
			if name == "" || filepath.IsAbs(name) {
				continue
			}
			if _, err := os.Lstat(env.Path(name)); err != nil {
				continue
			}

			fromRoot := path.Join(dir, filepath.ToSlash(name))
			return cli.Usagef("ambiguous path %s: the command starts in %s, not in the current directory", name, u.dir).
				Advise("Use %s instead, or change to that directory", cli.LocalQuote(fromRoot))
		}
	}
	return nil
}
