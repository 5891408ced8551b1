package gc

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"berth/model/oci"
	"berth/runtime/logwriter"
	"berth/runtime/metricsfile"
)

// logSuffixes name the files that a run can have in the log directory, after RUN.log.
var logSuffixes = []string{"", logwriter.RotatedSuffix, metricsfile.Suffix}

// logIndex knows the logs of ended runs, so that neither the quota nor a deletion has to read the directory. Except for
// unmeasured, only the collector's goroutine uses it.
type logIndex struct {
	dir        string
	unmeasured sync.Map // has the runs whose files may have changed
	ended      map[string]endedLog
	bytes      int64               // of ended
	strays     map[string][]string // by run: suffixes that aren't in logSuffixes, such as of drafts left by a crash
}

// endedLog sums up the files of an ended run.
type endedLog struct {
	run, workspace, owner string
	size                  int64 // bytes on the disk
	ended                 time.Time
}

// reload starts over with the files in the directory.
func (x *logIndex) reload() error {
	entries, err := os.ReadDir(x.dir)
	if err != nil {
		return err
	}

	x.ended = map[string]endedLog{}
	x.bytes = 0
	x.strays = map[string][]string{}
	for _, entry := range entries {
		if run, suffix, isLog := strings.Cut(entry.Name(), ".log"); isLog && (suffix == "" || suffix[0] == '.') {
			x.unmeasured.Store(run, true)
			if !slices.Contains(logSuffixes, suffix) {
				x.strays[run] = append(x.strays[run], suffix)
			}
		}
	}
	return nil
}

// pathsOf returns the files that a run may have. It doesn't trust the id.
func (x *logIndex) pathsOf(run string) (paths []string) {
	if strings.Contains(run, "/") {
		return nil
	}
	for _, suffix := range slices.Concat(logSuffixes, x.strays[run]) {
		paths = append(paths, filepath.Join(x.dir, run+".log"+suffix))
	}
	return paths
}

// update measures the new logs of the runs that the agent doesn't manage anymore.
func (x *logIndex) update(runs Runs) {
	for key := range x.unmeasured.Range {
		run := key.(string)
		if x.forget(run); runs.IsManaged(run) {
			continue
		}
		x.unmeasured.Delete(run)
		if log := x.measure(run); log.size > 0 {
			x.ended[run] = log
			x.bytes += log.size
		}
	}
}

func (x *logIndex) forget(run string) {
	x.bytes -= x.ended[run].size
	delete(x.ended, run)
}

func (x *logIndex) measure(run string) endedLog {
	log := endedLog{run: run}
	for _, path := range x.pathsOf(run) {
		var stat unix.Stat_t
		if unix.Lstat(path, &stat) != nil {
			continue
		}

		log.size += max(stat.Blocks*512, minLogSize)
		if at := time.Unix(stat.Mtim.Unix()); at.After(log.ended) {
			log.ended = at
		}

		name := make([]byte, 128)
		if n, err := unix.Lgetxattr(path, ownerAttribute, name); err == nil {
			log.workspace, log.owner = oci.SplitScope(string(name[:n]))
		}
	}
	return log
}
