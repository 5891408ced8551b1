package workload

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/git-pkgs/gitignore"
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/quantity"
	"berth/model"
	"berth/runtime/archive"
)

// uploadFlags are the flags of commands that create instances with files of this machine.
type uploadFlags struct {
	dir     string
	project *folder.Folder // directory of berth.yaml, which must contain dir; nil: dir was typed and may be any path
	// isNameChecked means that the command has chosen a free name, or replaces the instance with the name.
	isNameChecked bool
}

func (u *uploadFlags) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&u.dir, "upload", "", "copy this directory, such as ., to the disk before the first start, and start the command in it")
	cli.Must(c.MarkFlagDirname("upload"))
}

// send uploads the directory without the files that ignoreRules exclude, and adds the upload to the request.
func (u *uploadFlags) send(ctx context.Context, a *cli.App, cl *client.Client, r *model.CreateInstanceRequest) error {
	if u.dir == "" {
		return nil
	}
	source, err := u.open()
	if err != nil {
		return err
	}
	defer source.Root.Close()
	if !u.isNameChecked {
		if err := checkNameIsFree(ctx, cl, r); err != nil {
			return err
		}
	}
	t := newTransfer(a)
	err = pipe(func(w io.Writer) error {
		compressed, _ := gzip.NewWriterLevel(io.MultiWriter(w, t), gzip.BestSpeed) // the level is valid
		return errors.Join(t.pack(compressed, *source), compressed.Close())
	}, func(archive io.Reader) (err error) {
		r.Upload, err = cl.Upload(ctx, archive)
		return err
	})
	t.printNotes()
	if err != nil {
		return fmt.Errorf("--upload %s: %w", u.dir, err)
	}
	r.WorkDir = source.Name
	a.PrintNote("%s (%s, compressed %s) uploaded from %s", quantity.Pluralize(t.done.Files, "file"), quantity.FormatBytes(t.done.Bytes),
		quantity.FormatBytes(r.Upload.Size), u.dir)
	return nil
}

// open opens the directory to upload, with symbolic links in its path resolved and with the ignore rules. The caller
// closes the Root of the result.
func (u *uploadFlags) open() (*archive.Source, error) {
	dir, err := filepath.Abs(u.dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("--upload: %w", err)
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil, cli.Usagef("--upload %s isn't a directory", u.dir)
	}
	if dir == "/" {
		return nil, cli.Usagef("--upload %s is the whole file system of this machine", u.dir)
	}
	open := os.OpenRoot
	if u.project != nil {
		open = func(string) (*os.Root, error) { return u.project.OpenDir(u.dir) }
	}
	root, err := open(dir)
	if errors.Is(err, folder.ErrOutside) {
		return nil, cli.Usagef("%s can upload only what is in its own directory: %v. If you want to upload it, name it: --upload DIRECTORY", projectFile, err)
	}
	if err != nil {
		return nil, fmt.Errorf("--upload: %w", err)
	}
	return &archive.Source{Path: dir, Name: filepath.Base(dir), Root: root, IsIgnored: newIgnoreRules(dir).isIgnored}, nil
}

// nameOnDisk returns the name that the directory gets on the disk of the instance.
func (u *uploadFlags) nameOnDisk() (string, error) {
	source, err := u.open()
	if err != nil {
		return "", err
	}
	return source.Name, source.Root.Close()
}

// maxNamedFiles is the number of names in a summary.
const maxNamedFiles = 12

// maxShownName is the length of a name in a summary, in characters.
const maxShownName = 60

// privateName matches the usual names of files with secrets, such as .env, id_ed25519 or credentials.json.
var privateName = regexp.MustCompile(`(?i)(^\.(env|netrc|npmrc|pypirc|aws|ssh|kube)|^id_[a-z0-9]+$|secret|credential|password|tokens?(\.[a-z]+)?$|\.(pem|key|p12)$)`)

// summarize returns the number and size of the files to upload, and some names in this order: files that may have
// secrets, hidden files, and files at the top level of the directory.
func (u *uploadFlags) summarize() (string, error) {
	source, err := u.open()
	if err != nil {
		return "", err
	}
	defer source.Root.Close()
	var done archive.Stats
	var private, hidden, top []string
	err = source.Walk(func(below string, entry fs.DirEntry, err error) error {
		if err != nil || below == "." {
			return nil //nolint:nilerr // the upload reports what can't be read
		}
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() {
			done.Files++
			done.Bytes += info.Size()
		}
		switch name := path.Base(below); {
		case privateName.MatchString(name):
			private = append(private, below)
		case strings.HasPrefix(name, "."):
			hidden = append(hidden, below)
		case !strings.Contains(below, "/"):
			top = append(top, below)
		}
		return nil
	})
	return fmt.Sprintf("%d (%s) of %s: %s", done.Files, quantity.FormatBytes(done.Bytes), source.Path, summarizeNames(slices.Concat(private, hidden, top))), err
}

// summarizeNames returns the first names, and shortens long names, so that a list can't move other lines out of the window.
func summarizeNames(names []string) string {
	var shown []string
	for _, name := range names[:min(len(names), maxNamedFiles)] {
		if letters := []rune(name); len(letters) > maxShownName {
			name = "…" + string(letters[len(letters)-maxShownName:]) // the end says which kind of file it is
		}
		shown = append(shown, name)
	}
	if others := len(names) - len(shown); others > 0 {
		shown = append(shown, fmt.Sprintf("and %d more", others))
	}
	return strings.Join(shown, ", ")
}

// checkNameIsFree returns an error before a long upload if an instance has the name of the request.
// The server checks the name again.
func checkNameIsFree(ctx context.Context, cl *client.Client, r *model.CreateInstanceRequest) error {
	if r.Workspace != "" || r.Members > 0 {
		return nil
	}
	if inst, err := cl.Instances.Get(ctx, r.Name); err == nil && inst.Name == r.Name {
		return model.Errorf(model.CodeExists, "%s has an instance %s already: choose another name, or delete the instance (berth rm %s)", inst.Owner, inst.Name, inst.Name)
	}
	return nil
}

// ignoreRules says which files of a directory aren't uploaded: .git, and files that a .gitignore or a
// .berthignore names. Both have the same format.
type ignoreRules struct {
	matcher *gitignore.Matcher
	root    string // of the git repository, or else the uploaded directory
	top     string // the uploaded directory, below root
}

// newIgnoreRules reads the ignore files from the root of the git repository down to dir.
func newIgnoreRules(dir string) *ignoreRules {
	parents := []string{dir}
	for root := dir; ; root = filepath.Dir(root) {
		if _, err := os.Lstat(filepath.Join(root, ".git")); err == nil {
			break
		}
		if root == filepath.Dir(root) { // there is no repository
			parents = parents[:1]
			break
		}
		parents = append(parents, filepath.Dir(root))
	}
	r := readIgnoreFiles(parents)
	if r.matcher.MatchPath(r.top, true) { // git ignores the whole directory, but the user has named it
		return readIgnoreFiles(parents[:1])
	}
	return r
}

// readIgnoreFiles reads the ignore files of the directories in parents. parents begins with the uploaded directory and
// goes up to the root of the rules.
func readIgnoreFiles(parents []string) *ignoreRules {
	root := parents[len(parents)-1]
	r := &ignoreRules{matcher: gitignore.New(root), root: root}
	for i := len(parents) - 1; i >= 0; i-- {
		r.top, _ = filepath.Rel(root, parents[i]) // never fails for a parent
		r.top = filepath.ToSlash(r.top)
		r.addFiles(r.top)
	}
	return r
}

func (r *ignoreRules) addFiles(dir string) {
	scope := dir
	if scope == "." {
		scope = ""
	}
	for _, name := range []string{".gitignore", ".berthignore"} {
		file := filepath.Join(r.root, filepath.FromSlash(dir), name)
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() { // reading a pipe or /dev/zero has no end
			r.matcher.AddFromFile(file, scope)
		}
	}
}

// isIgnored reports whether a path below the uploaded directory is left out. isIgnored must be called for
// a directory before its files, because the call reads the ignore files in the directory.
func (r *ignoreRules) isIgnored(below string, isDir bool) bool {
	name := path.Join(r.top, below)
	if path.Base(name) == ".git" || r.matcher.MatchPath(name, isDir) {
		return true
	}
	if isDir {
		r.addFiles(name)
	}
	return false
}
