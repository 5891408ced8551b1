package folder

import (
	"cmp"
	"crypto/sha256"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"berth/cmd/berth/local"
	"berth/internal/platform"
)

// This file works out which project a directory belongs to, and derives the project's IDs from its git repository.
//
// A project's ID gives access to its cache, so the ID must depend only on things that the repository's author can't
// choose. Those are the .git entry, which git refuses to check out, and the URL that the user cloned. Commit hashes
// aren't used, because forks share them. The files in .git are read directly, because git itself would accept a bare
// repository that was committed as ordinary files. An archive can include its own .git, so clone.go checks where that
// directory came from.

// SettingsFile is the name of the file that makes a directory a project.
const SettingsFile = "berth.yaml"

// findAbove returns the nearest directory at or above dir that contains one of the names, or "" if there is none.
func findAbove(dir string, names ...string) string {
	for ; ; dir = filepath.Dir(dir) {
		for _, name := range names {
			if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
				return dir
			}
		}
		if dir == filepath.Dir(dir) {
			return ""
		}
	}
}

// FindProject returns the project that dir belongs to: the nearest directory at or above dir with a berth.yaml, or else
// the root of the git repository. It returns nil if there is neither. A dotfiles repository in the home directory
// doesn't count.
func FindProject(env local.Env, dir string) *Folder {
	dir, err := env.Abs(dir)
	if err != nil {
		return nil
	}

	project := findAbove(dir, SettingsFile)
	if project == "" {
		// Search again with symlinks resolved, and accept a git repository this time.
		dir = resolveFrom(dir, ".")
		project = cmp.Or(findAbove(dir, SettingsFile), findAbove(dir, ".git"))

		relToHome, _ := relativeToHome(env, project)
		isHome := relToHome == "."
		if project == "" || isHome {
			return nil
		}
	}

	if f, err := Find(env, project); err == nil {
		return f
	}

	// Find failed because berth's local state directory isn't available. A clone can still be identified by its URL, so
	// continue without that state.
	return newFolder(env, resolveFrom(project, "."), "", "")
}

// identifyProject returns the two IDs of the project that contains dir. scope (Folder.Scope) is the same in all clones
// of a repository. repository (Folder.Repository) gives access to the cache, and equals scope unless the origin URL
// could have been forged.
//
// state is the directory where berth keeps its local state. folderID returns the local ID (Folder.ID) of a path.
func identifyProject(dir, state string, folderID func(string) string) (scope, repository string) {
	project := cmp.Or(findAbove(dir, SettingsFile, ".git"), dir)
	nearestCheckout := findAbove(project, ".git")
	if nearestCheckout == "" {
		return folderID(project), folderID(project)
	}

	// Treat a submodule as part of its outer repository, which chooses the submodule's URL and commit. The submodule's
	// own URL proves nothing, because Git hosting services also serve a fork's commits from the original's URL.
	root, gitDir := outermostSuperproject(nearestCheckout)

	// One repository can hold several projects, so the IDs include the project's path within it.
	subdir, _ := filepath.Rel(root, project) // can't fail, because both are absolute
	if ignoresCase(root) {
		subdir = FoldName(subdir)
	}

	config := readSmallFile(filepath.Join(gitDir, "config"))
	origin := normalizeRemote(root, originURL(config))
	idOf := func(source string) string {
		sum := sha256.Sum256([]byte(source + "\x00" + filepath.ToSlash(subdir)))
		return encodeID(sum[:])
	}

	scope = idOf(cmp.Or(origin, folderID(gitDir)))

	// If the origin URL could have been forged, mix a local ID into repository, so that the directory doesn't share the
	// cache of that URL's other clones.
	switch {
	case !isCheckoutOf(root, gitDir): // root only points to gitDir, and anyone can write such a pointer
		return scope, idOf(folderID(root) + "\x00" + origin)
	case origin != "" && !isOwnClone(gitDir, state, folderID(gitDir)): // gitDir may have come from an archive
		return scope, idOf(folderID(gitDir) + "\x00" + origin)
	}
	return scope, scope
}

// outermostSuperproject returns the root and the git directory of the outermost repository that has checkout as a
// submodule, directly or not. If checkout isn't a submodule, it returns checkout and its own git directory.
func outermostSuperproject(checkout string) (root, gitDir string) {
	root, gitDir = checkout, commonGitDir(checkout)
	for outer := checkout; outer != filepath.Dir(outer); {
		outer = findAbove(filepath.Dir(outer), ".git")
		if outer == "" {
			break
		}

		// git keeps a submodule's git directory inside that of the outer repository.
		outerGitDir := commonGitDir(outer)
		if gitDir != outerGitDir && isInside(outerGitDir, gitDir) {
			root, gitDir = outer, outerGitDir
		}
	}
	return root, gitDir
}

// commonGitDir returns the git directory that all worktrees of the checkout at root share.
func commonGitDir(root string) string {
	dir := resolveFrom(root, ".git")
	if target, isLink := strings.CutPrefix(readSmallFile(dir), "gitdir: "); isLink {
		dir = resolveFrom(root, target)
	}
	return resolveFrom(dir, readSmallFile(filepath.Join(dir, "commondir")))
}

// resolveFrom returns a path with its symlinks resolved. A relative path is taken as relative to dir.
func resolveFrom(dir, path string) string {
	path = filepath.FromSlash(strings.TrimSpace(path))
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}

	// Don't access a path on another server, because Windows would log in to that server as the user.
	volume := filepath.VolumeName(path)
	onServer := len(volume) > len("C:")
	if onServer && !strings.EqualFold(volume, filepath.VolumeName(dir)) {
		return dir
	}

	if resolved, err := platform.ResolveLinks(path); err == nil {
		return resolved
	}
	return path
}

// maxSmallFile is the size of the largest file that readSmallFile reads.
const maxSmallFile = 1 << 20

// readSmallFile returns the contents of a small regular file, or "" for anything else. It skips files that report a
// size of 0, because those in /proc can be endless.
func readSmallFile(file string) string {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 || info.Size() > maxSmallFile {
		return ""
	}
	text, _ := os.ReadFile(file) // an unreadable file counts as empty
	return string(text)
}

// originURL returns the URL of the remote "origin" in a git config file, or else that of the first remote.
func originURL(config string) string {
	firstURL := ""
	section := ""
	for line := range strings.Lines(config) {
		key, value, _ := strings.Cut(line, "=")
		key = strings.TrimSpace(key)
		value = strings.Trim(strings.TrimSpace(value), `"`)

		switch {
		case strings.HasPrefix(key, "["):
			section = key
		case key == "url" && section == `[remote "origin"]`:
			return value
		case key == "url" && strings.HasPrefix(section, `[remote "`):
			firstURL = cmp.Or(firstURL, value)
		}
	}
	return firstURL
}

// scpRemote matches a remote of the form [USER@]HOST:PATH. HOST needs two characters, because a single letter before
// the colon is a Windows drive.
var scpRemote = regexp.MustCompile(`^([^/:]{2,}):(.*)$`)

// normalizeRemote returns the same string for a repository's SSH and HTTPS URLs, without any credentials. It returns ""
// if there is no remote or its URL is ambiguous.
func normalizeRemote(root, remote string) string {
	if remote == "" {
		return ""
	}
	if m := scpRemote.FindStringSubmatch(remote); m != nil && !strings.Contains(remote, "://") {
		remote = "ssh://" + m[1] + "/" + m[2]
	}

	// A remote on the local filesystem is identified by its absolute path.
	if !strings.Contains(remote, "://") || strings.HasPrefix(remote, "file://") {
		path := strings.TrimPrefix(remote, "file://")
		if !filepath.IsAbs(path) {
			path = filepath.Join(root, path)
		}
		return trimGitSuffix(filepath.ToSlash(filepath.Clean(path)))
	}

	// Reject unusual URLs, which git and Go might parse differently.
	u, err := url.Parse(remote)
	if err != nil || strings.ContainsAny(remote, "?#") {
		return ""
	}

	host := strings.ToLower(u.Host)
	host = strings.TrimSuffix(host, ":22")
	host = strings.TrimSuffix(host, ":443")

	// With a personal SSH account, the path may be relative to that user's home directory.
	if user := u.User.Username(); u.Scheme == "ssh" && user != "git" && user != "" {
		host = user + "@" + host
	}
	return trimGitSuffix(host + "/" + strings.Trim(u.Path, "/"))
}

// trimGitSuffix removes a trailing ".git" or "/.git" from a remote.
func trimGitSuffix(remote string) string {
	return strings.TrimSuffix(strings.TrimSuffix(remote, ".git"), "/")
}
