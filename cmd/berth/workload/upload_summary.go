package workload

import (
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/local"
	"berth/internal/platform"
	"berth/internal/words"
	"berth/runtime/archive"
)

// These messages tell the user what an upload includes and what it leaves out. The directory may be a stranger's
// repository, so they point out files that may contain secrets.

// summarize describes the number and total size of the files to upload. It also names a few of them: first those that
// may contain secrets, then hidden files, then files at the top level of the directory.
func (u *uploadFlags) summarize(env local.Env) (string, error) {
	files, _, err := u.selectFiles(env)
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
		case secretFileName.MatchString(name):
			private = append(private, e.Name)
		case secretFileName.MatchString(folder.FoldName(filepath.Base(e.File))): // the target of a link with a harmless name
			private = append(private, e.Name+" -> "+filepath.Base(e.File))
		case strings.HasPrefix(name, "."):
			hidden = append(hidden, e.Name)
		case !strings.Contains(e.Name, "/"):
			top = append(top, e.Name)
		}
	}

	return fmt.Sprintf("%d (%s) from %s: %s", done.Files, words.Bytes(done.Bytes), source.Path,
		summarizeNames(slices.Concat(private, hidden, top))), nil
}

// summarizeNames joins the first few names and shortens long ones, so that a list can't push other lines off the
// screen.
func summarizeNames(names []string) string {
	var shown []string
	for _, name := range names[:min(len(names), maxNamedFiles)] {
		if letters := []rune(name); len(letters) > maxShownName {
			name = "…" + string(letters[len(letters)-maxShownName:]) // keep the end, which shows the file type
		}
		shown = append(shown, name)
	}
	if others := len(names) - len(shown); others > 0 {
		shown = append(shown, fmt.Sprintf("and %d more", others))
	}
	return strings.Join(shown, ", ")
}

// maxNamedFiles is the number of names in a summary.
const maxNamedFiles = 12

// maxShownName is the length of a name in a summary, in characters.
const maxShownName = 60

// deadLinksText says which links won't work in the instance, and how to copy their targets. If the targets may contain
// secrets, as in ~/.ssh, the text doesn't suggest --follow-links, because people copy suggestions without checking.
func deadLinksText(env local.Env, d folder.DeadLinks) string {
	text := fmt.Sprintf("symlink %s points to %s, which isn't uploaded", summarizeNames(d.Names[:1]), d.Place)
	if len(d.Names) > 1 {
		text = fmt.Sprintf("%s and %s point to %s, which isn't uploaded",
			summarizeNames(d.Names[:1]), words.Count(len(d.Names)-1, "other symlink"), d.Place)
	}
	if mayHaveSecrets(env, d.Place) {
		return text + " and may contain secrets"
	}
	return text + ". To include it, add --follow-links " + cli.LocalQuote(d.Place)
}

// mayHaveSecrets reports whether a path contains the home directory, is one of its hidden files such as ~/.pgpass, or
// has a name that is typical for secrets. Symlinks in the path must already be resolved.
func mayHaveSecrets(env local.Env, place string) bool {
	home, _ := env.HomeDir()
	if resolved, err := platform.ResolveLinks(home); err == nil {
		home = resolved
	}

	home, place = folder.FoldName(filepath.ToSlash(home)), folder.FoldName(filepath.ToSlash(place))
	dir := strings.TrimSuffix(place, "/") + "/"
	private := []string{
		home + "/.", home + "/library/", home + "/appdata/", // macOS and Windows have keys and cookies in the last two
		"/system/", "//", // below these, macOS and Windows have second paths of the home directory
	}

	isPrivate := slices.ContainsFunc(private, func(prefix string) bool { return strings.HasPrefix(dir, prefix) })
	hasSecretName := path.Base(place) == ".git" || slices.ContainsFunc(strings.Split(place, "/"), secretFileName.MatchString)
	return strings.HasPrefix(home+"/", dir) || isPrivate || hasSecretName
}

// secretFileName matches the usual names of files with secrets, such as .env, id_ed25519 or credentials.json.
var secretFileName = regexp.MustCompile(
	`(?i)(^\.(env|netrc|npmrc|pypirc|aws|ssh|kube)|^id_[a-z0-9]+$|secret|credential|password|tokens?(\.[a-z]+)?$|\.(pem|key|p12)$|^\.(gnupg|config|docker)$)`)
