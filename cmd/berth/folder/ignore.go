package folder

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/git-pkgs/gitignore"

	"berth/cmd/berth/local"
	"berth/internal/message"
)

// ignoreRules decide which files of a directory aren't uploaded. The first rule that applies decides:
//
//  1. .git is left out.
//  2. A .berthignore, which has the format of .gitignore, can leave a file out, or include it with a "!" pattern.
//  3. A file in git's index is uploaded.
//  4. A file that git ignores is left out.
//  5. A file that may contain credentials is left out, and reported. Only a .berthignore that git doesn't track can
//     include such a file. Otherwise anyone who can push a commit could read the user's credentials.
//
// All paths are absolute, with symlinks resolved. As in git, the rules ignore case if the filesystem does.
type ignoreRules struct {
	env          local.Env
	berthIgnore  *gitignore.Matcher     // rules from all .berthignore files
	localIgnore  *gitignore.Matcher     // rules from the .berthignore files that can't have come from a commit
	inclusions   []inclusion            // the "!" patterns of all .berthignore files that reach into a directory
	repositories map[string]*repository // maps each directory visited so far to its repository
	ignoresCase  bool
	home         string   // the user's home directory, if it's part of the upload
	credentials  []string // files left out by rule 5
	warnings     []string
	err          error // the first failure to read an ignore file
}

// repository holds the ignore rules of a git repository, or of a directory that isn't in one. A submodule is a separate
// repository, and the outer repository's rules don't apply to it.
type repository struct {
	root      string
	matcher   *gitignore.Matcher
	tracked   map[string]bool // files in the index, and their directories
	indexErr  error           // why the index couldn't be read
	hasWarned bool            // whether the user has been told about indexErr
}

// newIgnoreRules returns the rules for the files below dir.
func newIgnoreRules(env local.Env, dir string) *ignoreRules {
	// Collect the directories from the repository's root down to dir.
	dirs := []string{dir}
	for !isRepository(dirs[0]) {
		parent := filepath.Dir(dirs[0])
		if parent == dirs[0] {
			return readRules(env, dir) // dir isn't in a repository
		}
		dirs = slices.Insert(dirs, 0, parent)
	}

	r := readRules(env, dirs...)
	if len(dirs) == 1 {
		return r
	}

	// If the outer rules ignore dir itself, drop them, because the user explicitly asked for dir.
	const isDir = true
	if r.berthIgnore.MatchPath(r.key(dir), isDir) || r.isIgnoredByGit(r.repositories[dir], dir, isDir) {
		return readRules(env, dir)
	}
	return r
}

// readRules reads the ignore files in dirs, which must be ordered from the outermost to the innermost.
func readRules(env local.Env, dirs ...string) *ignoreRules {
	r := &ignoreRules{
		env:          env,
		berthIgnore:  gitignore.New(""),
		localIgnore:  gitignore.New(""),
		repositories: map[string]*repository{},
		ignoresCase:  ignoresCase(dirs[0]),
	}
	for _, dir := range dirs {
		r.enter(dir)
	}
	return r
}

func isRepository(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, ".git"))
	return err == nil
}

// enter adds the rules in a directory's ignore files, and records which repository the directory belongs to.
func (r *ignoreRules) enter(dir string) {
	repo := r.repositories[filepath.Dir(dir)]
	if repo == nil || isRepository(dir) {
		repo = r.openRepository(dir)
	}
	r.repositories[dir] = repo

	// A repository's matcher works with paths relative to its root. The other two matchers work with absolute paths.
	dirInRepo := dir[len(repo.root):]
	r.addRules(repo.matcher, filepath.Join(dir, ".gitignore"), dirInRepo)

	file := filepath.Join(dir, ".berthignore")
	r.addRules(r.berthIgnore, file, dir)
	if _, err := os.Lstat(file); err == nil && !r.couldBeTracked(file) {
		r.addRules(r.localIgnore, file, dir)
	}
}

// couldBeTracked reports whether a file could have come from a commit. It checks every enclosing repository, even one
// whose ignore rules don't apply to the file, because a malicious commit can control which rules apply.
func (r *ignoreRules) couldBeTracked(file string) bool {
	for dir := file; dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		if !isRepository(dir) {
			continue
		}

		repo := r.repositories[dir]
		if repo == nil {
			repo = r.openRepository(dir)
		}
		if repo.indexErr != nil || repo.tracked[r.key(file)] {
			return true
		}
	}
	return false
}

// key returns a path in the form that the matchers and repository.tracked use: slash-separated, with no leading or
// trailing slash.
func (r *ignoreRules) key(file string) string {
	return r.fold(strings.Trim(filepath.ToSlash(file), "/"))
}

func (r *ignoreRules) fold(text string) string {
	if r.ignoresCase {
		return FoldName(text)
	}
	return text
}

// includesGit matches a "!" pattern that would include .git, or anything inside .git, in the upload.
var includesGit = regexp.MustCompile(`(?im)^\x{FEFF}?!(.*/)?\.git(/.*)?[ \r]*$`)

// addRules reads an ignore file and adds its patterns to m. They apply to the files under the directory scope. addRules
// stores any error in r.err.
func (r *ignoreRules) addRules(m *gitignore.Matcher, file, scope string) {
	// Skip special files, because reading a pipe, /dev/zero or /proc/self/pagemap would never end. Files in /proc look
	// regular, but report a size of 0.
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return
	}

	text, err := os.ReadFile(file)
	if slices.Contains(text, 0) {
		// NUL bytes suggest UTF-16, which Windows PowerShell writes when output is redirected to a file.
		err = fmt.Errorf("%s must be UTF-8 encoded", file)
	}
	if err != nil {
		err = fmt.Errorf("can't tell which files to ignore: %w", err)
	}

	// A .berthignore that tries to include .git is an error.
	if at := includesGit.FindIndex(text); at != nil && m == r.berthIgnore {
		line := 1 + bytes.Count(text[:at[0]], []byte("\n"))
		err = message.Errorf("%s:%d: can't upload .git, which may contain credentials and deleted secrets", file, line).
			Advise("Remove that line. Jobs get the commit in $BERTH_GIT_COMMIT")
	}

	r.err = cmp.Or(r.err, err)

	patterns := r.fold(string(text))
	m.AddPatterns([]byte(patterns), r.key(scope))
	if m == r.berthIgnore {
		r.inclusions = append(r.inclusions, findInclusions(patterns, r.key(scope))...)
	}
}

// isIgnored reports whether a file is left out of the upload, by the numbered rules at ignoreRules. It must be called
// for a directory before its contents, because that's when it reads the directory's ignore files.
func (r *ignoreRules) isIgnored(file string, isDir bool) bool {
	name := r.key(file)
	if isDir {
		name += "/"
	}

	// Rules 1 and 2: .git, and whatever a .berthignore excludes.
	berthRule := r.berthIgnore.MatchDetail(name)
	if isGitName(filepath.Base(file)) || berthRule.Ignored {
		return true
	}

	// Rules 3 and 4: whatever git ignores, unless it's tracked or a .berthignore includes it with "!".
	repo := r.repositories[filepath.Dir(file)]
	tracked := repo.tracked[r.key(file)]
	includedByBerth := berthRule.Matched // a pattern that matches but doesn't ignore starts with "!"
	included := includedByBerth || tracked || (isDir && r.leadsToInclusion(file))
	if !included && r.isIgnoredByGit(repo, file, isDir) && !r.isInIncludedDir(file, repo) {
		r.warnOfUnreadableIndex(repo)
		return true
	}

	// Rule 5: credentials, unless they're tracked or an untracked .berthignore includes them.
	namedLikeCredentials := !isDir && credentialFile.MatchString(filepath.Base(file))
	mayHaveCredentials := namedLikeCredentials || r.isHomeDotfile(file)
	if mayHaveCredentials && !tracked && !r.isIncludedByUntrackedRule(name) {
		r.credentials = append(r.credentials, file)
		return true
	}

	if isDir {
		r.enter(file)
	}
	return false
}

// warnOfUnreadableIndex adds a warning, once per repository, if git couldn't list the repository's tracked files.
func (r *ignoreRules) warnOfUnreadableIndex(repo *repository) {
	if repo.indexErr == nil || repo.hasWarned {
		return
	}
	r.warnings = append(r.warnings, fmt.Sprintf(
		"skipping all files that match .gitignore, even committed ones, because git can't list the files in %s: %v",
		repo.root, repo.indexErr))
	repo.hasWarned = true
}

// isIncludedByUntrackedRule reports whether an untracked .berthignore includes a path with a "!" pattern. name is the
// path's key, followed by a slash if it's a directory.
func (r *ignoreRules) isIncludedByUntrackedRule(name string) bool {
	return r.localIgnore.MatchDetail(name).Negate
}

// credentialFile matches names that are hardly ever used for anything but credentials.
var credentialFile = regexp.MustCompile(
	`(?i)^(\.env(\.(local|dev|development|prod|production))?|\.(netrc|pypirc|pgpass|git-credentials)|id_(rsa|ecdsa|ed25519)|kaggle\.json)$`)

// isHomeDotfile reports whether a file is one of the home directory's hidden files, or is inside one. That's where
// programs keep their logins. It makes an exception for directories that an untracked .berthignore includes.
func (r *ignoreRules) isHomeDotfile(file string) bool {
	if r.home == "" || !strings.HasPrefix(r.key(file), r.key(r.home)+"/.") {
		return false
	}
	for dir := filepath.Dir(file); len(dir) > len(r.home); dir = filepath.Dir(dir) {
		if r.isIncludedByUntrackedRule(r.key(dir) + "/") {
			return false
		}
	}
	return true
}

// isInIncludedDir reports whether a file is inside a directory that git ignores but that a .berthignore includes.
func (r *ignoreRules) isInIncludedDir(file string, repo *repository) bool {
	for dir := filepath.Dir(file); len(dir) > len(repo.root); dir = filepath.Dir(dir) {
		includedByBerth := r.berthIgnore.MatchDetail(r.key(dir) + "/").Negate // set by a "!" pattern
		if includedByBerth && r.isIgnoredByGit(repo, dir, true) {
			return true
		}
	}
	return false
}

func (r *ignoreRules) isIgnoredByGit(repo *repository, file string, isDir bool) bool {
	return repo.matcher.MatchPath(r.key(file[len(repo.root):]), isDir)
}

// globalIgnoreFile returns the path of the user's ignore rules for all repositories.
func globalIgnoreFile(env local.Env) string {
	if file, err := runGit(env, "", "config", "--global", "--includes", "--path", "core.excludesFile"); err == nil {
		return strings.TrimSuffix(file, "\n")
	}
	home, _ := env.HomeDir() // without a home directory, there is no such file
	return filepath.Join(cmp.Or(env.Get("XDG_CONFIG_HOME"), home+"/.config"), "git", "ignore")
}

// openRepository reads the index of a repository, the user's global ignore rules, and info/exclude.
func (r *ignoreRules) openRepository(root string) *repository {
	repo := &repository{root: root, matcher: gitignore.New(""), tracked: map[string]bool{}}
	r.addRules(repo.matcher, globalIgnoreFile(r.env), "")
	if !isRepository(root) {
		return repo
	}

	// Ask git where info/exclude is, because it's elsewhere for worktrees and submodules.
	exclude := filepath.Join(".git", "info", "exclude")
	if path, err := runGit(r.env, root, "rev-parse", "--git-path", "info/exclude"); err == nil {
		exclude = strings.TrimSuffix(path, "\n")
	}
	if !filepath.IsAbs(exclude) {
		exclude = filepath.Join(root, exclude)
	}
	r.addRules(repo.matcher, exclude, "")

	// Mark each file in the index as tracked, along with its parent directories.
	var names string
	names, repo.indexErr = runGit(r.env, root, "ls-files", "-z", "--cached")
	for name := range strings.SplitSeq(names, "\x00") {
		file := filepath.Join(root, name)
		for len(file) > len(root) && !repo.tracked[r.key(file)] {
			repo.tracked[r.key(file)] = true
			file = filepath.Dir(file)
		}
	}
	return repo
}

// gitTimeout limits how long a git command can run. git blocks forever if a file in the repository is a named pipe.
const gitTimeout = time.Minute

// runGit runs a read-only git command and returns its output. The repository may have come from a stranger's archive,
// with a configuration that makes git run programs: as a filesystem monitor, as a hook, or to fetch missing objects.
// runGit turns all three off.
func runGit(env local.Env, dir string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), gitTimeout)
	defer cancel()

	options := []string{"--no-pager", "-c", "core.fsmonitor=", "-c", "core.hooksPath=" + os.DevNull}
	git := env.Command(ctx, "git", append(options, args...)...)
	git.Dir = cmp.Or(dir, git.Dir)

	// If berth runs inside a git hook, the GIT_ variables point to another repository.
	git.Env = slices.DeleteFunc(git.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "GIT_") && !strings.HasPrefix(variable, "GIT_CONFIG")
	})
	git.Env = append(git.Env, "GIT_ALLOW_PROTOCOL=", "GIT_NO_LAZY_FETCH=1", "GIT_OPTIONAL_LOCKS=0")

	out, err := git.Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && len(failed.Stderr) > 0 {
		firstLine, _, _ := strings.Cut(string(failed.Stderr), "\n")
		err = fmt.Errorf("%.200s", firstLine)
	}
	return string(out), err
}
