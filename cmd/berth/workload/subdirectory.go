package workload

import (
	"os"
	"path"
	"path/filepath"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
)

// subdirectory returns the current directory's path relative to the directory that berth.yaml uploads, or "" if it
// isn't a subdirectory of it.
func (u *uploadFlags) subdirectory(env local.Env) string {
	if !u.isFromFile() {
		return ""
	}

	// If either path can't be resolved, Rel fails too.
	root, _ := resolvePath(env, u.dir)
	here, _ := resolvePath(env, ".")
	below, err := filepath.Rel(root, here)
	if err != nil || below == "." || !filepath.IsLocal(below) {
		return ""
	}
	return filepath.ToSlash(below)
}

// useSubdirectory makes a command given on the command line start in the uploaded copy of the current directory. It
// doesn't change the spec's WorkDir, which must remain the upload's root because syncs and the setup's files go there.
func (n *createFlags) useSubdirectory(a *cli.App, command []string) error {
	dir := n.upload.subdirectory(a.Env)
	if dir == "" || len(command) == 0 {
		return nil
	}

	// Like a task, an entrypoint from berth.yaml expects to start at the upload's root.
	hasEntrypoint := strings.Join(n.request.Entrypoint, "") != ""
	if hasEntrypoint && n.typed.Entrypoint == nil {
		return n.upload.checkArguments(a.Env, command)
	}

	a.PrintNote("The command starts in subdirectory %s", dir)
	n.request.CommandDir = dir

	// Resolve --results against the subdirectory too. Leave "." and absolute paths for the server to refuse.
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
