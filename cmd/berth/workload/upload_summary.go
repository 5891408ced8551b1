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

	var total archive.Stats
	var sensitive, hidden, topLevel []string
	for _, e := range files.Entries {
		if e.Info.Mode().IsRegular() {
			total.Files++
			total.Bytes += e.Info.Size()
		}

		name := path.Base(e.Name)
		target := filepath.Base(e.File)
		switch {
		case secretFileName.MatchString(name):
			sensitive = append(sensitive, e.Name)
		case secretFileName.MatchString(folder.FoldName(target)): // a symlink with a harmless name
			sensitive = append(sensitive, e.Name+" -> "+target)
		case strings.HasPrefix(name, "."):
			hidden = append(hidden, e.Name)
		case !strings.Contains(e.Name, "/"):
			topLevel = append(topLevel, e.Name)
		}
	}

	names := summarizeNames(slices.Concat(sensitive, hidden, topLevel))
	return fmt.Sprintf("%d (%s) from %s: %s", total.Files, words.Bytes(total.Bytes), source.Path, names), nil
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

const (
	// maxNamedFiles is the maximum number of names that summarizeNames shows.
	maxNamedFiles = 12
	// maxShownName is the maximum number of characters that summarizeNames shows for each name.
	maxShownName = 60
)

// deadLinksText describes symlinks that won't work in the instance because they point to d.Place, which isn't uploaded.
// It suggests --follow-links to copy their targets, unless those may contain secrets, as in ~/.ssh, because people copy
// suggestions without checking.
func deadLinksText(env local.Env, d folder.DeadLinks) string {
	text := fmt.Sprintf("symlink %s points to %s, which isn't uploaded", summarizeNames(d.Names[:1]), d.Place)
	if len(d.Names) > 1 {
		text = fmt.Sprintf("%s and %s point to %s, which isn't uploaded",
			summarizeNames(d.Names[:1]), words.Count(len(d.Names)-1, "other symlink"), d.Place)
	}
	if mayContainSecrets(env, d.Place) {
		return text + " and may contain secrets"
	}
	return text + ". To include it, add --follow-links " + cli.LocalQuote(d.Place)
}

// mayContainSecrets reports whether the path place is the home directory or one of its parents, is a hidden file in the
// home directory such as ~/.pgpass, or has a name that is typical for secrets. Symlinks in place must already be
// resolved.
func mayContainSecrets(env local.Env, place string) bool {
	home, _ := env.HomeDir()
	if resolved, err := platform.ResolveLinks(home); err == nil {
		home = resolved
	}

	// Normalize both paths, so that the comparisons ignore case.
	home = folder.FoldName(filepath.ToSlash(home))
	place = folder.FoldName(filepath.ToSlash(place))
	dir := strings.TrimSuffix(place, "/") + "/"

	privatePrefixes := []string{
		home + "/.",
		// macOS and Windows store keys and cookies here.
		home + "/library/", home + "/appdata/",
		// On macOS and Windows, the home directory can also be reached through these.
		"/system/", "//",
	}

	containsHome := strings.HasPrefix(home+"/", dir)
	private := slices.ContainsFunc(privatePrefixes, func(prefix string) bool { return strings.HasPrefix(dir, prefix) })
	hasSecretName := slices.ContainsFunc(strings.Split(place, "/"), secretFileName.MatchString)
	return containsHome || private || hasSecretName || path.Base(place) == ".git"
}

// secretFileName matches the usual names of files with secrets, such as .env, id_ed25519 or credentials.json.
var secretFileName = regexp.MustCompile(
	`(?i)(^\.(env|netrc|npmrc|pypirc|aws|ssh|kube)|^id_[a-z0-9]+$|secret|credential|password|tokens?(\.[a-z]+)?$|` +
		`\.(pem|key|p12)$|^\.(gnupg|config|docker)$)`)
