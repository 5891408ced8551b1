package workload

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/internal/platform"
	"berth/model"
	"berth/model/process"
	"berth/runtime/archive"
)

// copyCommand returns berth cp. Files travel as tar archives in one of three directions, which are implemented by
// copyToInstance, copyFromInstance and copyBetween.
func copyCommand(a *cli.App) *cobra.Command {
	var allFiles bool
	cmd := &cobra.Command{
		Use:   "cp SOURCE... DESTINATION",
		Short: "Copy files to, from and between instances",
		Long: `Copy files and directories between this machine and an instance, or between instances.
Write INSTANCE:PATH for a path in an instance or job. Relative paths start in the uploaded
directory, if any, or else the data directory (usually /workspace, or /home/jovyan in
notebooks). If the destination is a directory, files are copied into it. To copy only the
contents of a directory, end its path with /. as you would with cp.

You can also copy to and from a stopped instance or finished job that has a volume. This
is free and needs no GPU, but starting the instance interrupts the copy. For a detached
volume, use its ID as INSTANCE.

NAME@WHEN:PATH reads from a backup. The whole backup is restored first and kept for a day.
` + whenHelp + `

Use - as the local path to stream a tar archive to stdout, or from stdin into PATH.
Archives from a container aren't sanitized, so don't extract them as root.

Good to know:
  - An existing file is replaced only after the new one is fully copied. If it has other
    content, it's kept as NAME.~1~.
  - If two sources would get the same name, nothing is copied.
  - Files copied into a container belong to the container's user.
  - Symlinks at the destination are never followed.
  - Downloads skip special files and links that point outside the copied directory.
    To get everything: berth cp nb:/home/jovyan - >backup.tar
  - Copies from someone else's instance put _ before .git, berth.yaml, .vscode and other
    names that your tools act on, unless you add --all-files.
  - Uploads are limited to about one per second, so copy many files in one command.
  - Prefix a local path with ./ if it contains a colon.
  - On Windows, C:PATH means a drive. Use the ID for an instance with a one-letter name.`,
		Example: `  berth cp data.csv nb:
  berth cp train.py model.py nb:/workspace
  berth cp nb:/home/jovyan/results results-today
  berth cp nb:/workspace/data other:/workspace
  berth cp nb@yesterday:train.py nb:
  berth cp nb:/var/log - | tar tv`,
		ValidArgsFunction: completeCopyPath(a),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			typedSources, to, err := parseCopyPaths(a.Env, args)
			if err != nil {
				return err
			}
			to, err = resolveCopyPath(c.Context(), a, cl, to)
			if err != nil {
				return err
			}

			sources := make([]copySource, len(typedSources))
			for i := range typedSources {
				sources[i], err = resolveCopySource(c.Context(), a, cl, typedSources[i], allFiles)
				if err != nil {
					return err
				}
			}
			sources, err = checkDistinctNames(c.Context(), a, cl, sources)
			if err != nil {
				return err
			}
			if len(typedSources) > 1 { // the destination must be a directory
				to.path = strings.TrimSuffix(to.path, "/") + "/"
			}
			return copyAll(c.Context(), a, cl, sources, to)
		}),
	}

	cmd.Flags().BoolP("recursive", "r", true, "ignored (directories are always copied recursively)")
	addAllFilesFlag(cmd, &allFiles)
	return cmd
}

// copyAll copies sources to a destination. The sources must be either all local or all in instances.
func copyAll(ctx context.Context, a *cli.App, cl *client.Client, sources []copySource, to copyPath) error {
	if sources[0].isLocal() {
		return copyToInstance(ctx, a, cl, sources, to)
	}

	copyOne := copyFromInstance
	if !to.isLocal() {
		copyOne = copyBetween
	}
	return cli.ForEach(ctx, sources, func(from copySource) error { return copyOne(ctx, a, cl, from, to) })
}

// copyPath is a source or the destination of a copy.
type copyPath struct {
	instance string // names an instance, volume or backup; empty for a local path
	path     string
}

// isLocal reports whether p is a path on this machine.
func (p copyPath) isLocal() bool { return p.instance == "" }

func (p copyPath) String() string {
	if p.isLocal() {
		return p.path
	}
	return p.instance + ":" + p.path
}

// parseCopyPaths parses the arguments of berth cp, and rejects the combinations that it doesn't support.
func parseCopyPaths(env local.Env, args []string) (sources []copyPath, to copyPath, err error) {
	paths := output.Map(args, func(arg string) copyPath { return parseCopyPath(env, arg) })
	for _, p := range paths {
		switch {
		case !p.isLocal() && strings.HasPrefix(p.path, "~"):
			return nil, to,
				cli.Usagef("%s: ~ isn't supported in instance paths", p).
					Advise("Use a relative path, or an absolute one like %s:/root/", p.instance)
		case p.path == "-" && len(paths) > 2:
			return nil, to, cli.Usagef("can't combine - (a tar archive) with multiple sources")
		}
	}

	sources = paths[:len(paths)-1]
	to = paths[len(paths)-1]
	if namesBackup(to.instance) {
		return nil, to, cli.Usagef("can't copy to %s: backups are read-only", to.instance)
	}

	for _, from := range sources {
		switch {
		case from.isLocal() && to.isLocal():
			return nil, to, cli.Usagef("%q and %q are both local paths", from.path, to.path).
				Advise("Use INSTANCE:PATH for a path in an instance")
		case from.isLocal() != sources[0].isLocal():
			return nil, to, cli.Usagef("can't mix local and remote sources (%s and %s)", sources[0], from).
				Advise("Copy them separately")
		}
	}

	if sources[0].isLocal() {
		sources = expandWildcards(env, sources)
	}
	return sources, to, nil
}

// These patterns match the forms of WHEN in NAME@WHEN:PATH that contain a colon or a dot.
const (
	whenDatePattern     = `(?:[\w -]*[t ])?`            // an optional day, followed by T or a space
	whenClockPattern    = `\d\d?(?::\d\d){1,2}`         // 14:30 or 14:30:05
	whenSuffixPattern   = `(?:[+-]\d\d:\d\d| ?[a-z]+)?` // an optional offset or word, such as +02:00 or UTC
	whenFractionPattern = `\d+\.\d+[hm]`                // 1.5h

	whenTimePattern = whenDatePattern + whenClockPattern + whenSuffixPattern
)

// pathInBackup matches NAME@WHEN:PATH where WHEN itself contains a colon or a dot, as in nb@14:30:train.py or
// nb@1.5h:train.py. Group 1 is NAME@WHEN, and group 2 is PATH.
var pathInBackup = regexp.MustCompile(
	`(?is)^([\w-]+@(?:` + whenTimePattern + `|` + whenFractionPattern + `))(?::(.*))?$`)

// parseCopyPath parses INSTANCE:PATH or a local path.
func parseCopyPath(env local.Env, text string) copyPath {
	// The pattern also matches nb@1.5h alone, but without a colon that's a local file.
	if m := pathInBackup.FindStringSubmatch(text); m != nil && strings.Contains(text, ":") {
		return copyPath{instance: m[1], path: filepath.ToSlash(m[2])}
	}

	instance, inside, hasColon := strings.Cut(text, ":")
	if !hasColon || instance == "" {
		return copyPath{path: text}
	}

	// The colon can also be part of a local path, such as C:\data or ./a:b.
	isDrive := platform.IsWindows && len(instance) == 1
	looksLikePath := strings.ContainsAny(instance, `/.\`) && !isOwnedRef(env, instance)
	if isDrive || looksLikePath {
		return copyPath{path: text}
	}
	return copyPath{instance: instance, path: filepath.ToSlash(inside)}
}

// isOwnedRef reports whether text is an instance written as OWNER/NAME, rather than a local path.
func isOwnedRef(env local.Env, text string) bool {
	owner, name := model.SplitOwnedRef(text)
	if owner == "" || name == "" || strings.ContainsAny(owner, `/\`) || strings.ContainsAny(name, `.\`) {
		return false
	}

	// A local file or directory named OWNER takes precedence.
	_, err := os.Lstat(env.Path(owner))
	return err != nil
}

// expandWildcards expands local patterns such as *.py on Windows, where shells leave that to the program.
func expandWildcards(env local.Env, sources []copyPath) (expanded []copyPath) {
	for _, from := range sources {
		var files []string
		if platform.IsWindows && strings.ContainsAny(from.path, "*?") {
			// With [ escaped, the pattern can't be malformed.
			files, _ = filepath.Glob(strings.ReplaceAll(env.Path(from.path), "[", "[[]"))
		}

		// As on Unix, * doesn't match hidden files such as .env and .git.
		isHidden := func(file string) bool { return strings.HasPrefix(filepath.Base(file), ".") }
		if !isHidden(from.path) {
			files = slices.DeleteFunc(files, isHidden)
		}
		if len(files) == 0 {
			files = []string{from.path}
		}

		for _, file := range files {
			expanded = append(expanded, copyPath{path: file})
		}
	}
	return expanded
}

// resolveCopyPath makes a path in an instance absolute, by resolving it against the directory from findStartDir. For a
// path in a backup, it also replaces the backup's name with the ID of a temporary volume that holds the backup's files.
// A local path is returned unchanged.
func resolveCopyPath(ctx context.Context, a *cli.App, cl *client.Client, p copyPath) (_ copyPath, err error) {
	if namesBackup(p.instance) {
		p.instance, err = openBackup(ctx, a, cl, p.instance)
		if err != nil {
			return p, err
		}
	}

	if p.isLocal() || path.IsAbs(p.path) {
		return p, nil
	}

	dir, err := findStartDir(ctx, cl, p.instance)
	if err != nil {
		return p, err
	}

	full := path.Join(dir, p.path)
	if p.path == "" || strings.HasSuffix(p.path, "/") {
		full = strings.TrimSuffix(full, "/") + "/" // the trailing slash means "copy into this directory"
	}
	return copyPath{instance: p.instance, path: full}, nil
}

// findStartDir returns the directory that relative paths in an instance or volume are resolved against. It's / if
// there is no data directory.
func findStartDir(ctx context.Context, cl *client.Client, instance string) (string, error) {
	if v := volumeWithID(ctx, cl, instance); v != nil {
		if v.Detached {
			return cmp.Or(v.StartDir, "/"), nil
		}
		instance = v.Instance
	}

	inst, err := cl.Instances.Get(ctx, instance)
	if err != nil {
		return "", err
	}
	return cmp.Or(inst.StartDir, "/"), nil
}

// copyFromInstance copies a file or directory from an instance to this machine.
func copyFromInstance(ctx context.Context, a *cli.App, cl *client.Client, from copySource, to copyPath) error {
	download := func(w io.Writer) error { return cl.CopyFrom(ctx, from.instance, from.path, w) }

	// Job results are downloaded along with a list of their files, so that later uploads can skip them.
	isResult := strings.HasPrefix(path.Clean(from.path)+"/", process.ResultsPath+"/")
	if to.path == "-" {
		if isResult {
			return archive.WithResultList(a.Stdout, download)
		}
		return download(a.Stdout)
	}

	options := downloadOptions{allFiles: from.allFiles, isResult: isResult}
	if inst, err := cl.Instances.Get(ctx, from.instance); err == nil && inst.Kind == model.KindJob {
		options.isResult = true // many jobs write their output outside the results directory
		if path.Clean(from.path) == process.ResultsPath {
			options.source = cmp.Or(inst.Volume, inst.ID) // a full set of results, to be kept apart from other jobs'
		}
	}

	dir, name, err := localDestination(a.Env, to.path, from.name)
	if err != nil {
		return err
	}
	return unpackHere(a, dir, name, options, download)
}

// localDestination returns the directory and file name to use for a copy to this machine. base is the source's name.
// The returned name is empty when copying a container's whole filesystem. Symlinks in the path that the user typed
// are followed.
func localDestination(env local.Env, to, base string) (dir, name string, err error) {
	info, statErr := os.Stat(env.Path(to))
	exists := statErr == nil
	if exists && info.IsDir() {
		return to, strings.TrimPrefix(base, "/"), nil
	}
	if exists && !info.Mode().IsRegular() {
		return "", "", message.Errorf("%s isn't a regular file or directory", to).Advise("To write to stdout, use -")
	}

	// The path is a regular file or doesn't exist yet, so it's the name of the copy.
	mustBeDir := strings.HasSuffix(filepath.ToSlash(to), "/") || base == "/"
	if mustBeDir {
		return "", "", fmt.Errorf("%s isn't a directory", to)
	}
	if exists {
		resolved, err := platform.ResolveLinks(env.Path(to))
		if err != nil {
			return "", "", fmt.Errorf("copy to %s: %w", to, err)
		}
		to = resolved
	}

	dir, name = filepath.Split(filepath.Clean(to))
	dir = cmp.Or(dir, ".")
	if _, err := os.Stat(env.Path(dir)); err != nil {
		return "", "", fmt.Errorf("copy to %s: %w", to, err)
	}
	return dir, name, nil
}

// copyToInstance copies local files and directories into an instance, as a single archive.
func copyToInstance(ctx context.Context, a *cli.App, cl *client.Client, sources []copySource, to copyPath) error {
	if sources[0].path == "-" {
		return cl.CopyTo(ctx, to.instance, path.Clean(to.path), a.Stdin)
	}

	var packed []archive.Source
	for _, from := range sources {
		full, err := a.Env.Abs(from.path)
		if err != nil {
			return fmt.Errorf("copy: %w", err)
		}
		if _, err := os.Stat(a.Env.Path(from.path)); err != nil {
			return fmt.Errorf("copy: %w", err)
		}
		packed = append(packed, archive.Source{Path: full, Name: from.name})
	}

	dir, name, err := remoteDestination(ctx, cl, to, packed[0].Name)
	if err != nil {
		return err
	}

	shownPath := dir // the destination to report to the user
	if len(packed) == 1 {
		packed[0].Name = name
		shownPath = path.Join(dir, name)
	}

	t := newTransfer(a)
	pack := func(w io.Writer) error { return t.pack(io.MultiWriter(w, t), packed...) } // writing to t counts progress
	upload := func(r io.Reader) error { return cl.CopyTo(ctx, to.instance, dir, r) }
	err = pipe(pack, upload)
	return t.finish(err, to.instance+":"+shownPath)
}

// copyBetween copies a file or directory from one instance to another, through this machine.
func copyBetween(ctx context.Context, a *cli.App, cl *client.Client, from copySource, to copyPath) error {
	if from.name == "/" {
		return cli.Usagef("can't copy the entire filesystem (%s)", from).Advise("Specify a subdirectory")
	}
	dir, name, err := remoteDestination(ctx, cl, to, from.name)
	if err != nil {
		return err
	}

	t := newTransfer(a)
	options := archive.Options{Name: name, Skip: t.skip}
	if !from.allFiles {
		options.Rename = t.renameProtected
	}

	// The archive streams through three stages: download, relay (which renames and checks the entries) and upload.
	download := func(w io.Writer) error { return cl.CopyFrom(ctx, from.instance, from.path, w) }
	relay := func(w io.Writer) error {
		return pipe(download, func(r io.Reader) (err error) {
			t.done, err = archive.Relay(io.TeeReader(r, t), w, options)
			return err
		})
	}
	upload := func(r io.Reader) error { return cl.CopyTo(ctx, to.instance, dir, r) }
	err = pipe(relay, upload)
	return t.finish(err, to.instance+":"+path.Join(dir, name))
}

// remoteDestination returns the directory and file name to use for a copy into an instance. base is the source's name.
func remoteDestination(ctx context.Context, cl *client.Client, to copyPath, base string) (dir, name string, err error) {
	// Find out whether the path is a directory by unpacking an empty tar archive, which is 1024 zero bytes, into it.
	clean := path.Clean(to.path)
	emptyArchive := make([]byte, 1024)
	err = cl.CopyTo(ctx, to.instance, clean, bytes.NewReader(emptyArchive))
	if err == nil {
		return clean, base, nil
	}

	// Give up if the path has to be a directory, or if the error isn't about the path.
	if strings.HasSuffix(to.path, "/") {
		return "", "", err
	}
	switch model.CodeOf(err) {
	case model.CodeDenied, model.CodeConflict, model.CodeUnavailable:
		return "", "", err
	}
	if _, err := cl.Instances.Get(ctx, to.instance); err != nil && volumeWithID(ctx, cl, to.instance) == nil {
		return "", "", err // it's the instance or volume that can't be found
	}

	// The path isn't a directory, so it's the name of the copy.
	return path.Dir(clean), path.Base(clean), nil
}
