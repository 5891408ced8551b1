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

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
	"berth/runtime/archive"
)

// uploadFlags are the flags of commands that create instances with files of this machine.
type uploadFlags struct {
	dir     string
	project *folder.Folder // directory of berth.yaml, which must contain dir; nil: dir was typed and may be any path
	// isNameChecked means that the command has chosen a free name, or replaces the instance with the name.
	isNameChecked bool

	// The targets of links are copied if the targets are in these directories.
	followed       []string // from the command line
	followedByFile []string // of berth.yaml; checkFollowed has checked these paths

	isRecorded bool           // whether send stores the upload in the field sent
	sent       *folder.Upload // nil: nothing was uploaded
}

func (u *uploadFlags) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&u.dir, "upload", "", "copy this directory, such as ., to the disk before the first start, and start the command in it")
	c.Flags().StringArrayVar(&u.followed, "follow-links", nil,
		"with --upload, copy the targets of the links that lead into this directory, such as .dvc/cache; can be repeated")
	cli.Must(c.MarkFlagDirname("upload"))
	cli.Must(c.MarkFlagDirname("follow-links"))
}

// send uploads the directory without the files that git or a .berthignore ignores, and adds the upload to the request.
func (u *uploadFlags) send(ctx context.Context, a *cli.App, cl *client.Client, r *model.CreateInstanceRequest) error {
	if u.dir == "" {
		return nil
	}
	files, followed, err := u.selectFiles()
	if err != nil {
		return err
	}
	source := files.Sources[0]
	defer source.Root.Close()
	if !u.isNameChecked {
		if err := checkNameIsFree(ctx, cl, r); err != nil {
			return err
		}
	}
	if u.isRecorded { // before the upload, so that a change during the upload counts as a change
		u.sent = &folder.Upload{Dir: source.Path, Followed: followed, Files: files.Manifest()}
	}
	t := newTransfer(a)
	for _, note := range slices.Concat(files.Warnings, output.Map(files.Dead, deadLinksText)) {
		t.addNote(note, false /* isFileIncomplete */)
	}
	err = pipe(func(w io.Writer) error {
		compressed, _ := gzip.NewWriterLevel(io.MultiWriter(w, t), gzip.BestSpeed) // the level is valid
		return errors.Join(t.pack(compressed, files.Sources...), compressed.Close())
	}, func(archive io.Reader) (err error) {
		r.Upload, err = cl.Upload(ctx, archive)
		return err
	})
	t.printNotes()
	if err != nil {
		return fmt.Errorf("--upload %s: %w", u.dir, err)
	}
	r.WorkDir = source.Name
	a.PrintNote("%s (%s, compressed %s) uploaded from %s", words.Count(t.done.Files, "file"), words.Bytes(t.done.Bytes),
		words.Bytes(r.Upload.Size), u.dir)
	return nil
}

// deadLinksText says which links won't work in the instance, and how to copy their targets. If the targets may contain
// secrets, as in ~/.ssh, the text doesn't suggest --follow-links, because people copy suggestions without checking.
func deadLinksText(d folder.DeadLinks) string {
	text := fmt.Sprintf("the link %s leads to %s, which isn't uploaded", summarizeNames(d.Names[:1]), d.Place)
	if len(d.Names) > 1 {
		text = fmt.Sprintf("%s and %s lead to %s, which isn't uploaded", summarizeNames(d.Names[:1]), words.Count(len(d.Names)-1, "other link"), d.Place)
	}
	if mayHaveSecrets(d.Place) {
		return text + " and may have secrets"
	}
	return text + ": to copy the files, add --follow-links " + cli.ShellQuote(d.Place)
}

// mayHaveSecrets reports whether a path without links contains the home directory, is among the hidden files of the home
// directory, such as ~/.pgpass, or has a usual name of secrets.
func mayHaveSecrets(place string) bool {
	home, _ := os.UserHomeDir()
	if resolved, err := filepath.EvalSymlinks(home); err == nil {
		home = resolved
	}
	return strings.HasPrefix(home+"/", strings.TrimSuffix(place, "/")+"/") || strings.HasPrefix(place, home+"/.") ||
		strings.HasPrefix(place+"/", home+"/Library/") || // the keychains and cookies of macOS
		filepath.Base(place) == ".git" || slices.ContainsFunc(strings.Split(place, "/"), privateName.MatchString)
}

// selectFiles returns the files to upload, and the resolved directories of --follow-links. The caller closes the Root of the
// first source.
func (u *uploadFlags) selectFiles() (files *folder.Selection, followed []string, err error) {
	followed = slices.Clone(u.followedByFile)
	for _, dir := range u.followed {
		if dir, err = resolvePath(dir); err != nil {
			return nil, nil, cli.Usagef("--follow-links: %v", err)
		}
		followed = append(followed, dir)
	}
	source, err := u.open()
	if err != nil {
		return nil, nil, err
	}
	return folder.Select(*source, followed), followed, nil
}

// checkFollowed resolves the directories in follow-links of berth.yaml, which must be inside of the project. Directories that
// don't exist are dropped: a fresh clone has no cache yet.
func checkFollowed(project *folder.Folder, dirs []string) (resolved []string, err error) {
	for _, dir := range dirs {
		if dir, err = resolvePath(dir); errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		if !project.Contains(dir) {
			return nil, cli.Usagef("%s can follow only links into its own directory, and %s is outside of %s. "+
				"If you want to upload the files, name the directory on the command line: --follow-links DIRECTORY",
				projectFile, dir, project.Path)
		}
		resolved = append(resolved, dir)
	}
	return resolved, nil
}

// resolvePath returns a path as an absolute path without symbolic links.
func resolvePath(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(path)
}

// open opens the directory to upload, with symbolic links in its path resolved. The caller closes the Root of the result.
func (u *uploadFlags) open() (*archive.Source, error) {
	dir, err := resolvePath(u.dir)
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
	return &archive.Source{Path: dir, Name: filepath.Base(dir), Root: root}, nil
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
var privateName = regexp.MustCompile(
	`(?i)(^\.(env|netrc|npmrc|pypirc|aws|ssh|kube)|^id_[a-z0-9]+$|secret|credential|password|tokens?(\.[a-z]+)?$|\.(pem|key|p12)$|^\.(gnupg|config|docker)$)`)

// summarize returns the number and size of the files to upload, and some names in this order: files that may have
// secrets, hidden files, and files at the top level of the directory.
func (u *uploadFlags) summarize() (string, error) {
	files, _, err := u.selectFiles()
	if err != nil {
		return "", err
	}
	source := files.Sources[0]
	defer source.Root.Close()
	var done archive.Stats
	var private, hidden, top []string
	for _, e := range files.Entries {
		if e.Info.Mode().IsRegular() {
			done.Files++
			done.Bytes += e.Info.Size()
		}
		switch name := path.Base(e.Name); {
		case privateName.MatchString(name):
			private = append(private, e.Name)
		case privateName.MatchString(filepath.Base(e.File)): // the target of a link with a harmless name
			private = append(private, e.Name+" -> "+filepath.Base(e.File))
		case strings.HasPrefix(name, "."):
			hidden = append(hidden, e.Name)
		case !strings.Contains(e.Name, "/"):
			top = append(top, e.Name)
		}
	}
	return fmt.Sprintf("%d (%s) of %s: %s", done.Files, words.Bytes(done.Bytes), source.Path, summarizeNames(slices.Concat(private, hidden, top))), nil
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
	inst, _ := findByName(ctx, cl, r.Name) // error ignored: the server checks the name again
	if inst == nil || inst.Name != r.Name {
		return nil
	}
	remedy := "choose another name"
	if me, err := cl.Identity(ctx); err == nil && me.User == inst.Owner {
		if inst.Kind == model.KindJob && inst.Status == model.StatusFailed {
			remedy += ", run it again (berth job submit " + inst.Name + " --again)"
		}
		remedy += ", or delete the instance (berth rm " + inst.Name + ")"
	}
	return model.Errorf(model.CodeExists, "%s has an instance %s already: %s", inst.Owner, inst.Name, remedy)
}
