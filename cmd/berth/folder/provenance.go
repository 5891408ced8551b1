package folder

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"berth/cmd/berth/local"
)

// Checkout describes which git commit an upload comes from, and how the uploaded files differ from that commit. Names
// are relative to the uploaded directory.
type Checkout struct {
	Commit  string // empty outside a repository, and before the first commit
	Branch  string
	IsDirty bool // the upload has changes or files that aren't in the commit

	// These lists hold what git tracks but the upload lacks, which could surprise the user.
	EmptySubmodules []string // not checked out
	LFSPointers     []string // Git LFS placeholders, uploaded instead of the real files
	Sparse          []string // left out by a sparse checkout
	Ignored         []string // tracked, but left out by a .berthignore rule that doesn't start with a slash
}

// comparison builds a Checkout.
type comparison struct {
	Checkout
	rules     *ignoreRules
	dir       string            // the uploaded directory
	uploaded  map[string]*Entry // keyed by absolute path in dir
	untracked int               // the number of uploaded files not yet found in a git index
}

// CompareWithGit returns the commit that the selection comes from, and how the selection differs from it.
func (s *Selection) CompareWithGit() (Checkout, error) {
	c := &comparison{rules: s.rules, dir: s.Sources[0].Path, uploaded: make(map[string]*Entry, len(s.Entries))}
	root := s.rules.repositories[c.dir].root
	if readSmallFile(filepath.Join(commonGitDir(root), "HEAD")) == "" {
		return Checkout{}, nil // not in a git repository
	}

	for i, e := range s.Entries {
		c.uploaded[filepath.Join(c.dir, e.Name)] = &s.Entries[i]
		if !e.Info.IsDir() {
			c.untracked++
		}
	}

	commit, branch, err := c.compare(root, c.dir)
	if err != nil {
		return Checkout{}, err
	}

	c.Commit = commit
	c.Branch = branch
	c.IsDirty = commit != "" && (c.IsDirty || c.untracked > 0)
	return c.Checkout, nil
}

// gitWithoutFilters returns a function like runGit for git commands that read the working tree. Such commands normally
// run the filter programs named in the repository's configuration, which can't be trusted. The returned function
// disables all filters.
func gitWithoutFilters(env local.Env, root string) (func(...string) (string, error), error) {
	// GIT_CONFIG would hide the repository's configuration from "git config", but not from other commands.
	env.Vars = slices.DeleteFunc(slices.Clone(env.Vars), func(v string) bool {
		return strings.HasPrefix(v, "GIT_CONFIG=")
	})

	options := []string{"--work-tree=" + root, "--literal-pathspecs"}
	git := func(args ...string) (string, error) {
		return runGit(env, root, slices.Concat(options, args)...)
	}

	// Override each filter setting with an empty value. The git closure sees the options that are appended here.
	keys, err := git("config", "-z", "--list", "--name-only")
	if err != nil {
		return nil, err
	}
	for key := range strings.SplitSeq(keys, "\x00") {
		if !strings.HasPrefix(key, "filter.") {
			continue
		}
		if strings.Contains(key, "=") {
			return nil, fmt.Errorf("can't disable git setting %.80q", key)
		}
		options = append(options, "-c", key+"=")
	}
	return git, nil
}

// compare compares the upload with the files under dir in the repository or submodule at root. It records the
// differences in c, and returns what that repository has checked out.
func (c *comparison) compare(root, dir string) (commit, branch string, err error) {
	git, err := gitWithoutFilters(c.rules.env, root)
	if err != nil {
		return "", "", err
	}

	// Keep git out of submodules, whose own filters haven't been disabled.
	status, err := git("status", "--porcelain=v2", "--branch", "--untracked-files=no", "--ignore-submodules=dirty",
		"--", dir)
	if err != nil {
		return "", "", err
	}

	// Headers look like "# branch.head main". Every other line is a changed file.
	for line := range strings.Lines(status) {
		fields := strings.Fields(line)
		if len(fields) < 3 {
			continue
		}
		if fields[2] == "(initial)" || fields[2] == "(detached)" {
			continue // git's placeholders for no commit and no branch
		}

		switch {
		case fields[0] != "#":
			c.IsDirty = true
		case fields[1] == "branch.oid":
			commit = fields[2]
		case fields[1] == "branch.head":
			branch = fields[2]
		}
	}
	return commit, branch, c.compareIndex(git, root, dir)
}

const (
	// maxUnwatchedFiles limits how many files compareUnwatched hashes, to keep git's command line short. If there are
	// more, the upload counts as dirty.
	maxUnwatchedFiles = 100

	// submoduleMode is the file mode of a submodule in git's index.
	submoduleMode = "160000"
)

// compareIndex compares the upload with the files in git's index, to find what git status doesn't report.
func (c *comparison) compareIndex(git func(...string) (string, error), root, dir string) error {
	index, err := git("ls-files", "-z", "--stage", "-v", "--", dir)
	if err != nil {
		return err
	}

	// A file is "unwatched" if it's marked assume-unchanged or skip-worktree, which makes git status skip it.
	var unwatched, hashes []string

	for line := range strings.SplitSeq(index, "\x00") {
		// Each entry is "TAG MODE HASH STAGE\tNAME". The tag is H for a normal file, and S or s for skip-worktree.
		metadata, name, _ := strings.Cut(line, "\t")
		fields := strings.Fields(metadata)
		file := filepath.Join(root, name)
		belowDir := filepath.IsLocal(name) && len(file) > len(dir) // git may also list dir itself
		if len(fields) != 4 || !belowDir {
			continue
		}
		tag := fields[0]
		mode := fields[1]
		hash := fields[2]

		e := c.uploaded[file]
		switch {
		case e == nil:
			skipWorktree := strings.EqualFold(tag, "S")
			c.addMissing(file, skipWorktree)
		case mode == submoduleMode && !isRepository(file):
			c.EmptySubmodules = append(c.EmptySubmodules, e.Name)
		case mode == submoduleMode && e.Info.IsDir():
			// The submodule is checked out, so compare it as a repository of its own.
			if _, _, err := c.compare(file, file); err != nil {
				return err
			}
		case !e.Info.IsDir():
			c.untracked-- // the file is tracked after all
			if isLFSPointer(e) {
				c.LFSPointers = append(c.LFSPointers, e.Name)
			}
			if tag != "H" && e.Info.Mode().IsRegular() {
				unwatched = append(unwatched, name)
				hashes = append(hashes, hash)
			}
		}
	}
	return c.compareUnwatched(git, unwatched, hashes)
}

// compareUnwatched marks the upload as dirty if any of the unwatched files has changed. hashes holds what git's index
// has recorded for those files, in the same order.
func (c *comparison) compareUnwatched(git func(...string) (string, error), unwatched, hashes []string) error {
	if len(unwatched) > maxUnwatchedFiles {
		c.IsDirty = true
	}
	if c.IsDirty || len(unwatched) == 0 {
		return nil
	}

	actual, err := git(append([]string{"hash-object", "--"}, unwatched...)...)
	if err != nil {
		return err
	}
	c.IsDirty = !slices.Equal(strings.Fields(actual), hashes)
	return nil
}

// addMissing records a tracked file that isn't in the upload, if its absence could surprise the user. If a whole parent
// directory is missing, it records the topmost missing directory instead. sparse reports whether a sparse checkout left
// the file out.
func (c *comparison) addMissing(file string, sparse bool) {
	slash := "" // becomes "/" if file is replaced with a directory
	for len(filepath.Dir(file)) > len(c.dir) && c.uploaded[filepath.Dir(file)] == nil {
		file = filepath.Dir(file)
		slash = "/"
	}

	var list *[]string
	rule := c.rules.berthIgnore.MatchDetail(c.rules.key(file) + slash)
	switch {
	case rule.Ignored && !strings.HasPrefix(rule.Pattern, "/"):
		list = &c.Ignored
	case !rule.Ignored && sparse:
		list = &c.Sparse
	default:
		// The user deleted the file, or ignored it by its exact path.
		return
	}

	// The index is sorted, so a directory that's already listed is the last entry.
	name := filepath.ToSlash(file[len(c.dir)+1:]) + slash
	if len(*list) == 0 || (*list)[len(*list)-1] != name {
		*list = append(*list, name)
	}
}

// isLFSPointer reports whether a file is a Git LFS pointer. It only reads files that have a plausible size.
func isLFSPointer(e *Entry) bool {
	// A pointer file is fixedSize bytes long, plus the decimal digits of the real file's size.
	const fixedSize, maxDigits = 125, 19

	digits := e.Info.Size() - fixedSize
	if digits < 1 || digits > maxDigits || !e.Info.Mode().IsRegular() {
		return false
	}
	return strings.HasPrefix(readSmallFile(e.File), "version https://git-lfs.github.com/spec/")
}
