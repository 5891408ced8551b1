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

// contentsOnly is the copySource name that copies a directory's contents straight into the destination.
const contentsOnly = "."

// copySource is a file or directory to copy.
type copySource struct {
	copyPath
	// name is what the copy is called if the destination is a directory. It's "/" for a container's whole filesystem.
	name string
	// allFiles also copies files that the user's tools act on, such as .git. folder.ProtectedPart defines them.
	allFiles bool
}

// completeSource resolves a source as the user typed it. allFiles is the value of --all-files.
func completeSource(ctx context.Context, a *cli.App, cl *client.Client, typed copyPath,
	allFiles bool) (copySource, error) {
	if typed.instance == "" {
		return completeLocalSource(a, typed)
	}

	full, err := completePath(ctx, a, cl, typed)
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
		// The name would come from the start directory, which the instance's owner chose. It could be .git or src,
		// so use the instance's name instead.
		_, instance := model.SplitOwnedRef(typed.instance)
		source.name, _, _ = strings.Cut(instance, "@")
	}
	return source, nil
}

func completeLocalSource(a *cli.App, typed copyPath) (copySource, error) {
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
