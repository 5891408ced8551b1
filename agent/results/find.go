package results

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"berth/runtime"
	"berth/runtime/metricsfile"
	"berth/runtime/tenantfiles"
)

// This file finds the files that may have a job's metrics. There are two kinds: logs, which training libraries write
// anywhere in a directory tree (see metricsfile.IsLog), and metrics files, which have fixed names and only count in a
// few directories. File names are relative to the job's volume.

// Limits on the work of one directory walk, in turns. A turn examines one file, or lists about a hundred names.
const (
	maxTurnsPerPlace = 10_000
	// maxTurnsInCode applies to a job's uploaded code. It's low, because every job's start waits for that walk.
	maxTurnsInCode = 500
)

// rootLayer is the directory on the volume that holds the job's changes to its image's files.
const rootLayer = runtime.DiskRoot + "/" + runtime.LayerUpper

// places says where a job writes.
type places struct {
	// WorkDir is the working directory on the volume. It's empty if the job has no data directory, and works in a
	// directory of its image.
	WorkDir string `json:"work_dir,omitempty"`
	// ResultsDir is the directory that the user named with --results, relative to the working directory.
	ResultsDir string `json:"results_dir,omitempty"`
}

// search is the outcome of looking for a job's files.
type search struct {
	files    []metricsfile.File
	twins    []metricsfile.File // other names of the files, such as their hard links in the results
	problems []string

	turns      int  // how many turns the walks took in total
	isCutShort bool // whether there may be more files

	volume string            // where the volume is mounted
	inodes map[uint64]string // maps each file's inode to the first name that it was found by
}

// findFiles returns the logs and metrics files on a job's volume. volume is where it's mounted.
func findFiles(volume string, p places) *search {
	s := &search{volume: volume, inodes: map[uint64]string{}}

	// The first name that a file is found by decides whether it's private, so start with the directory that the user
	// named. The results come last, because they may have hard links to any of the other files.
	switch {
	case p.WorkDir == "": // the job works in a directory of its image
		s.addRootLayer(p.ResultsDir)
	case p.ResultsDir == "":
		s.addMetricsFiles(p.WorkDir, private)
	default:
		named := path.Join(p.WorkDir, p.ResultsDir)
		s.addMetricsFiles(named, declared)
		s.addLogs(named, declared)
	}
	s.addLogs(runtime.DiskData, private)
	s.addMetricsFiles(runtime.DiskResults, declared)
	s.addLogs(runtime.DiskResults, declared)

	// Some libraries log outside the working directory, as Ray does in ~/ray_results.
	hasLog := slices.ContainsFunc(s.files, func(f metricsfile.File) bool { return metricsfile.IsLog(f.Name) })
	if !hasLog && p.WorkDir != "" {
		s.addLogs(rootLayer, private)
	}
	return s
}

// findInCode returns the logs and metrics files in code, the node's shared copy of the files uploaded with a job. Each
// file is returned under the name that it would have on the volume if the job changed it.
func findInCode(code string, p places) (files []metricsfile.File) {
	root, err := os.OpenRoot(code)
	if err != nil {
		return nil
	}
	defer root.Close()

	walk(root, ".", maxTurnsInCode, func(name string, info fs.FileInfo) {
		onVolume := path.Join(runtime.DiskData, name)
		inMetricsDir := path.Dir(onVolume) == path.Join(p.WorkDir, p.ResultsDir)
		if metricsfile.IsLog(name) || (metricsfile.IsMetricsFile(name) && inMetricsDir) {
			file := newFile(code, name, info)
			file.Name = onVolume
			files = append(files, file)
		}
	})
	return files
}

// origin says whether the user chose a file as a result.
type origin int

const (
	private  origin = iota // berth found the file by itself
	declared               // it's in $BERTH_RESULTS, or in the directory named with --results
)

// addLogs adds the logs below dir.
func (s *search) addLogs(dir string, from origin) {
	s.walk(dir, func(name string, info fs.FileInfo) {
		if metricsfile.IsLog(name) {
			s.add(name, info, from)
		}
	})
}

// addRootLayer adds the files of a job that works in a directory of its image. That directory's path isn't known here,
// so any directory whose path ends in resultsDir counts as the one that the user named.
func (s *search) addRootLayer(resultsDir string) {
	s.walk(rootLayer, func(name string, info fs.FileInfo) {
		inNamedDir := resultsDir != "" && strings.HasSuffix(path.Dir(name), path.Join("/", resultsDir))
		switch {
		case metricsfile.IsMetricsFile(name) && inNamedDir:
			s.add(name, info, declared)
		case metricsfile.IsLog(name):
			s.add(name, info, private)
		}
	})
}

// walk calls visit for the files below dir that are named like logs or metrics files.
func (s *search) walk(dir string, visit func(name string, info fs.FileInfo)) {
	root, err := os.OpenRoot(s.volume)
	if err != nil {
		return
	}
	defer root.Close()

	first := len(s.files)
	turns, complete := walk(root, dir, maxTurnsPerPlace, visit)
	s.turns += turns
	s.isCutShort = s.isCutShort || !complete

	// Number the files that this walk has added, in the order in which it found them.
	added := s.files[first:]
	for i := range added {
		added[i].Order = i
	}
}

// addMetricsFiles adds the metrics files that are directly in dir. Unlike logs, they can be relative symlinks.
func (s *search) addMetricsFiles(dir string, from origin) {
	for _, base := range metricsfile.MetricsFileNames {
		name := path.Join(dir, base)
		file, info, err := tenantfiles.Open(s.split(name))
		if err == nil {
			_ = file.Close() // nothing was written
			s.add(name, info, from)
		} else if dir == runtime.DiskResults {
			s.addProblem(explain(filepath.Join(s.volume, dir), base, err))
		}
	}
}

func (s *search) addProblem(problem string) {
	if problem != "" {
		s.problems = append(s.problems, problem)
	}
}

// add adds a regular file, unless it has already been added under this or another name.
func (s *search) add(name string, info fs.FileInfo, from origin) {
	stat := info.Sys().(*syscall.Stat_t)
	top, rest := s.split(name)
	file := newFile(top, rest, info)
	file.Name = name

	// Treat a hard link in the results as private too. berth may have linked it there by itself, from a file that this
	// search hasn't reached.
	inResults := strings.HasPrefix(name, runtime.DiskResults+"/")
	file.IsPrivate = from == private || (inResults && stat.Nlink > 1)
	file.IsNeverUploaded = inResults && metricsfile.IsMetricsFile(name)

	switch first, found := s.inodes[stat.Ino]; {
	case !found:
		s.inodes[stat.Ino] = name
		s.files = append(s.files, file)
	case first != name:
		s.twins = append(s.twins, file)
	}
}

// split splits a name after its first element, and returns that top directory as a path on the host. Containers can't
// replace a top directory, but they control everything below it. Opening rest inside top therefore keeps a symlink in
// the results from leading to other files.
func (s *search) split(name string) (top, rest string) {
	top, rest, _ = strings.Cut(name, "/")
	return filepath.Join(s.volume, top), rest
}

// newFile returns the file with the given name below the directory top.
func newFile(top, name string, info fs.FileInfo) metricsfile.File {
	open := func() (metricsfile.Reader, error) {
		file, _, err := tenantfiles.Open(top, name)
		if err != nil {
			return nil, err
		}
		return pathless{file}, nil
	}
	return metricsfile.File{Name: name, Size: info.Size(), Modified: info.ModTime(), Open: open}
}

// pathless removes the host's path from the errors of a file.
type pathless struct{ *os.File }

func (p pathless) ReadAt(buffer []byte, offset int64) (int, error) {
	n, err := p.File.ReadAt(buffer, offset)
	if cause := errors.Unwrap(err); cause != nil {
		return n, cause
	}
	return n, err
}

// explain says why a file can't be opened, without paths of the host. The result is empty if the file doesn't exist.
func explain(dir, name string, openErr error) string {
	info, err := os.Lstat(dir + "/" + name)
	switch {
	case err != nil:
		return ""
	case info.Mode()&fs.ModeSymlink != 0:
		return name + " is a symlink, but not a relative link to a file in $BERTH_RESULTS. Write metrics to a regular file"
	case !info.Mode().IsRegular():
		return name + " isn't a regular file. Write metrics to a file, not a directory or pipe"
	case errors.Is(openErr, fs.ErrNotExist): // the job has just created the file
		return ""
	}
	return "can't open " + name + " right now"
}
