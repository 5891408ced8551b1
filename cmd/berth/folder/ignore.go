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
//  2. A .berthignore, which has the format of .gitignore, leaves a file out or includes the file.
//  3. A file in git's index is uploaded.
//  4. A file that git ignores is left out.
//  5. A file that may contain credentials is left out, and reported. A .berthignore that git tracks can't include it,
//     because anyone who can push a commit could then read the user's credentials.
//
// All paths are absolute and without symbolic links. If the file system ignores case, the rules do so too, as in git.
type ignoreRules struct {
	env          local.Env
	berthIgnore  *gitignore.Matcher     // rules of all .berthignore files
	localIgnore  *gitignore.Matcher     // rules of the .berthignore files that no commit can have written
	repositories map[string]*repository // by directory; filled by enter
	ignoresCase  bool
	home         string   // the user's home directory, if it's part of the upload
	credentials  []string // left out by rule 5
	warnings     []string
	err          error // of the first ignore file that can't be read
}

// repository has the rules of a git repository, or of a directory outside of all repositories. A submodule is a repository
// of its own: the rules of the outer repository don't apply in a submodule.
type repository struct {
	root      string
	matcher   *gitignore.Matcher
	tracked   map[string]bool // files in the index, and their directories
	indexErr  error           // why tracked is unknown
	hasWarned bool            // about indexErr
}

// newIgnoreRules returns the rules for the files below dir.
func newIgnoreRules(env local.Env, dir string) *ignoreRules {
	dirs := []string{dir} // from the root of the repository down to dir
	for !isRepository(dirs[0]) {
		parent := filepath.Dir(dirs[0])
		if parent == dirs[0] {
			return readRules(env, dir)
		}
		dirs = slices.Insert(dirs, 0, parent)
	}

	r := readRules(env, dirs...)
	if len(dirs) > 1 && (r.berthIgnore.MatchPath(r.key(dir), true) || r.isIgnoredByGit(r.repositories[dir], dir, true)) {
		return readRules(env, dir) // the outer rules ignore dir itself, but the user has asked for dir
	}
	return r
}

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

// enter reads the ignore files of a directory.
func (r *ignoreRules) enter(dir string) {
	repo := r.repositories[filepath.Dir(dir)]
	if repo == nil || isRepository(dir) {
		repo = r.openRepository(dir)
	}
	r.repositories[dir] = repo
	r.addRules(repo.matcher, filepath.Join(dir, ".gitignore"), dir[len(repo.root):])
	file := filepath.Join(dir, ".berthignore")
	r.addRules(r.berthIgnore, file, dir)
	if _, err := os.Lstat(file); err == nil && !r.mayBeTracked(file) {
		r.addRules(r.localIgnore, file, dir)
	}
}

// mayBeTracked asks all repositories around a file, even those whose rules don't apply: a commit can arrange that.
func (r *ignoreRules) mayBeTracked(file string) bool {
	for below, dir := file, filepath.Dir(file); dir != below; below, dir = dir, filepath.Dir(dir) {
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

// key returns a path as the matchers and repository.tracked have it: with slashes, but none at its ends.
func (r *ignoreRules) key(file string) string {
	return r.fold(strings.Trim(filepath.ToSlash(file), "/"))
}

func (r *ignoreRules) fold(text string) string {
	if r.ignoresCase {
		return FoldName(text)
	}
	return text
}

// includesGit matches a rule that asks for .git or a part of it.
var includesGit = regexp.MustCompile(`(?im)^\x{FEFF}?!(.*/)?\.git(/.*)?[ \r]*$`)

// addRules reads an ignore file whose rules apply below the directory scope.
func (r *ignoreRules) addRules(m *gitignore.Matcher, file, scope string) {
	// Reading a pipe, /dev/zero or /proc/self/pagemap has no end. Files in /proc have the size 0.
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return
	}

	text, err := os.ReadFile(file)
	if slices.Contains(text, 0) { // > and >> of Windows PowerShell write UTF-16
		err = fmt.Errorf("%s must be UTF-8 encoded", file)
	}

	if at := includesGit.FindIndex(text); at != nil && m == r.berthIgnore {
		err = message.Errorf("%s:%d: can't upload .git, which may contain credentials and deleted secrets", file, 1+bytes.Count(text[:at[0]], []byte("\n"))).
			Advise("Remove that line. Jobs get the commit in $BERTH_GIT_COMMIT")
	} else if err != nil {
		err = fmt.Errorf("can't tell which files to ignore: %w", err)
	}

	r.err = cmp.Or(r.err, err)
	m.AddPatterns([]byte(r.fold(string(text))), r.key(scope))
}

// isIgnored reports whether a file is left out. isIgnored must be called for a directory before its files.
func (r *ignoreRules) isIgnored(file string, isDir bool) bool {
	name := r.key(file)
	if isDir {
		name += "/"
	}

	own := r.berthIgnore.MatchDetail(name)
	repo := r.repositories[filepath.Dir(file)]
	if isGitName(filepath.Base(file)) || own.Ignored {
		return true
	}

	included := own.Matched || repo.tracked[r.key(file)] // by a line with ! in a .berthignore, or by git's index
	if !included && r.isIgnoredByGit(repo, file, isDir) && !r.isInIncludedDir(file, repo) {
		if repo.indexErr != nil && !repo.hasWarned {
			r.warnings = append(r.warnings,
				fmt.Sprintf("skipping all files that match .gitignore, even committed ones, because git can't list the files in %s: %v",
					repo.root, repo.indexErr))
			repo.hasWarned = true
		}
		return true
	}

	mayHaveCredentials := !isDir && credentialFile.MatchString(filepath.Base(file)) || r.isHomeDotfile(file)
	if mayHaveCredentials && !repo.tracked[r.key(file)] && !r.localIgnore.MatchDetail(name).Negate {
		r.credentials = append(r.credentials, file)
		return true
	}

	if isDir {
		r.enter(file)
	}
	return false
}

// credentialFile matches names that are hardly ever used for anything but credentials.
var credentialFile = regexp.MustCompile(
	`(?i)^(\.env(\.(local|dev|development|prod|production))?|\.(netrc|pypirc|pgpass|git-credentials)|id_(rsa|ecdsa|ed25519)|kaggle\.json)$`)

// isHomeDotfile reports whether a file is among the hidden files of the home directory, where programs keep their logins,
// and isn't below a directory that an untracked .berthignore includes.
func (r *ignoreRules) isHomeDotfile(file string) bool {
	if r.home == "" || !strings.HasPrefix(r.key(file), r.key(r.home)+"/.") {
		return false
	}
	for dir := filepath.Dir(file); len(dir) > len(r.home); dir = filepath.Dir(dir) {
		if r.localIgnore.MatchDetail(r.key(dir) + "/").Negate {
			return false
		}
	}
	return true
}

// isInIncludedDir reports whether a file is below a directory that git ignores and a .berthignore includes.
func (r *ignoreRules) isInIncludedDir(file string, repo *repository) bool {
	for dir := filepath.Dir(file); len(dir) > len(repo.root); dir = filepath.Dir(dir) {
		if r.berthIgnore.MatchDetail(r.key(dir)+"/").Negate && r.isIgnoredByGit(repo, dir, true) {
			return true
		}
	}
	return false
}

func (r *ignoreRules) isIgnoredByGit(repo *repository, file string, isDir bool) bool {
	return repo.matcher.MatchPath(r.key(file[len(repo.root):]), isDir)
}

// globalIgnoreFile returns the path of the user's rules for all repositories.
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

	exclude := filepath.Join(".git", "info", "exclude")
	if path, err := runGit(r.env, root, "rev-parse", "--git-path", "info/exclude"); err == nil { // is elsewhere for worktrees and submodules
		exclude = strings.TrimSuffix(path, "\n")
	}
	if !filepath.IsAbs(exclude) {
		exclude = filepath.Join(root, exclude)
	}

	r.addRules(repo.matcher, exclude, "")
	var names string
	names, repo.indexErr = runGit(r.env, root, "ls-files", "-z", "--cached")
	for name := range strings.SplitSeq(names, "\x00") {
		for file := filepath.Join(root, name); len(file) > len(root) && !repo.tracked[r.key(file)]; file = filepath.Dir(file) {
			repo.tracked[r.key(file)] = true
		}
	}
	return repo
}

// gitTimeout limits a call of git, which blocks forever if a file of the repository is a named pipe.
const gitTimeout = time.Minute

// runGit returns the output of a git command that only reads. The repository may come from an archive of a stranger, with
// a configuration that names programs. git would start such a program as a monitor of the file system, as a hook, or to
// fetch missing objects, so runGit switches these features off.
func runGit(env local.Env, dir string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), gitTimeout)
	defer cancel()

	git := env.Command(ctx, "git", append([]string{"--no-pager", "-c", "core.fsmonitor=", "-c", "core.hooksPath=" + os.DevNull}, args...)...)
	git.Dir = cmp.Or(dir, git.Dir)
	git.Env = slices.DeleteFunc(git.Environ(), func(variable string) bool { // in a hook of git, these variables name another repository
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
