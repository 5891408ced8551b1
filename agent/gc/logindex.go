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

// logSuffixes lists what can follow "<run>.log" in the names of a run's files in the log directory.
var logSuffixes = []string{"", logwriter.RotatedSuffix, metricsfile.Suffix}

const (
	statBlockSize = 512 // the unit of Stat_t.Blocks, in bytes
	maxOwnerBytes = 128 // the longest value of ownerAttribute that can be read
)

// logIndex tracks the logs of finished runs, so that enforcing the quota or deleting a log doesn't have to read the
// directory. Only the collector's goroutine may use a logIndex, but any goroutine may add to unmeasured.
type logIndex struct {
	dir        string
	unmeasured sync.Map            // the set of runs whose files may have changed
	ended      map[string]endedLog // keyed by run ID
	bytes      int64               // total size of the logs in ended
	// strays is keyed by run ID. It holds the suffixes of any unexpected files (those not in logSuffixes), such as
	// temporary files left by a crash, so that they're deleted along with the log.
	strays map[string][]string
}

// endedLog summarizes a finished run's files.
type endedLog struct {
	run, workspace, owner string
	size                  int64     // disk usage in bytes
	ended                 time.Time // latest modification time of the files
}

// reload resets the index and marks every run with files in the directory as unmeasured.
func (x *logIndex) reload() error {
	entries, err := os.ReadDir(x.dir)
	if err != nil {
		return err
	}

	x.ended = map[string]endedLog{}
	x.bytes = 0
	x.strays = map[string][]string{}

	for _, entry := range entries {
		run, suffix, found := strings.Cut(entry.Name(), ".log")
		isLog := found && (suffix == "" || suffix[0] == '.')
		if !isLog {
			continue
		}

		x.unmeasured.Store(run, true)
		if !slices.Contains(logSuffixes, suffix) {
			x.strays[run] = append(x.strays[run], suffix)
		}
	}
	return nil
}

// pathsOf returns the paths of all the files that a run might have. It returns nil for an ID that could point outside
// the log directory.
func (x *logIndex) pathsOf(run string) (paths []string) {
	if strings.Contains(run, "/") {
		return nil
	}
	for _, suffix := range slices.Concat(logSuffixes, x.strays[run]) {
		paths = append(paths, filepath.Join(x.dir, run+".log"+suffix))
	}
	return paths
}

// update measures the logs of the runs in x.unmeasured and adds them to the index. A run that the agent is still
// managing is left out of the index, and stays in x.unmeasured for a later call.
func (x *logIndex) update(runs Runs) {
	for key := range x.unmeasured.Range {
		run := key.(string)
		x.forget(run)
		if runs.IsManaged(run) {
			continue
		}

		x.unmeasured.Delete(run)
		if log := x.measure(run); log.size > 0 {
			x.ended[run] = log
			x.bytes += log.size
		}
	}
}

// forget removes a run from the index, without touching its files.
func (x *logIndex) forget(run string) {
	x.bytes -= x.ended[run].size
	delete(x.ended, run)
}

// measure reads the total size, end time and owner of a run's files. Files that can't be read are skipped.
func (x *logIndex) measure(run string) endedLog {
	log := endedLog{run: run}
	for _, path := range x.pathsOf(run) {
		var stat unix.Stat_t
		if err := unix.Lstat(path, &stat); err != nil {
			continue
		}

		log.size += max(stat.Blocks*statBlockSize, minLogSize)
		if modified := time.Unix(stat.Mtim.Unix()); modified.After(log.ended) {
			log.ended = modified
		}

		// AddEndedLog stores the run's workspace and owner in an extended attribute.
		scope := make([]byte, maxOwnerBytes)
		if n, err := unix.Lgetxattr(path, ownerAttribute, scope); err == nil {
			log.workspace, log.owner = oci.SplitScope(string(scope[:n]))
		}
	}
	return log
}
