package workload

import (
	"context"
	"path"
	"path/filepath"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// contentsOnly is a special value of copySource.name. It means that a directory's contents are copied straight into
// the destination, without the directory itself.
const contentsOnly = "."

// copySource is a file or directory for berth cp to copy.
type copySource struct {
	copyPath
	// name is what the copy is called if the destination is a directory. It's "/" for a container's whole filesystem.
	name string
	// allFiles keeps the names that are normally changed because the user's tools act on them, such as .git. See
	// folder.SafePath.
	allFiles bool
}

// resolveCopySource resolves a source argument as the user typed it, and decides what the copy will be called. allFiles
// is the value of --all-files, which is implied for the user's own instances.
func resolveCopySource(ctx context.Context, a *cli.App, cl *client.Client, typed copyPath,
	allFiles bool) (copySource, error) {
	if typed.isLocal() {
		return resolveLocalCopySource(a, typed)
	}

	full, err := resolveCopyPath(ctx, a, cl, typed)
	if err != nil {
		return copySource{}, err
	}
	source := copySource{
		copyPath: full,
		name:     path.Base(path.Clean(full.path)),
		allFiles: allFiles || isOwnedByCaller(ctx, cl, full.instance),
	}

	if source.name == "/" {
		return source, nil
	}

	typedName := path.Base(path.Clean(typed.path))
	switch {
	case namesContents(typed.path):
		source.name = contentsOnly
	case !source.allFiles && (typedName == "." || typedName == ".."):
		// For a path such as ".", the copy would be named after a directory that the instance's owner chose, which
		// could be .git or src. Name it after the instance instead, without any OWNER/ prefix or @WHEN suffix.
		_, instance := model.SplitOwnedRef(typed.instance)
		source.name, _, _ = strings.Cut(instance, "@")
	}
	return source, nil
}

func resolveLocalCopySource(a *cli.App, typed copyPath) (copySource, error) {
	if namesContents(filepath.ToSlash(typed.path)) {
		return copySource{copyPath: typed, name: contentsOnly}, nil
	}

	full, err := a.Env.Abs(typed.path)
	if err != nil {
		return copySource{}, err
	}
	return copySource{copyPath: typed, name: filepath.ToSlash(filepath.Base(full))}, nil
}

// namesContents reports whether a path is DIRECTORY/. or just a dot, which cp, scp and docker cp all take to mean the
// directory's contents.
func namesContents(slashPath string) bool {
	return slashPath != "" && path.Base(slashPath) == "."
}
