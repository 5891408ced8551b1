package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"berth/daemon/config"
	"berth/internal/durablefile"
	"berth/internal/gate"
	"berth/internal/message"
)

const dataVersionFile = "version.json" // in the data directory

// dataVersion is the content of dataVersionFile, which keeps an old berthd from starting on newer data.
// Every release must be able to read the file as written by any later release.
type dataVersion struct {
	// ClusterVersion is the highest cluster version that this node has seen. The cluster version goes up when a release
	// changes what the cluster stores. The highest one that this berthd supports is gate.Version.
	ClusterVersion uint64 `json:"cluster_version"`

	// Release is the version of the berthd that last ran here.
	Release string `json:"berthd"`
}

// readDataVersion reads dataVersionFile in dir, and returns an error if this berthd is too old for the data.
// It doesn't modify the directory.
func readDataVersion(dir string) (dataVersion, error) {
	path := filepath.Join(dir, dataVersionFile)
	v := dataVersion{}
	text, err := os.ReadFile(path) // #nosec G304 -- below the operator's data_dir
	if errors.Is(err, fs.ErrNotExist) {
		return v, nil
	}
	if err != nil {
		return v, fmt.Errorf("data directory: %w", err)
	}
	if err := json.Unmarshal(text, &v); err != nil {
		return v, message.Errorf("%s is corrupt: %w", path, err).
			Advise("Delete the file and start the berthd version that last ran here")
	}

	if v.ClusterVersion > gate.Version {
		return v, fmt.Errorf("berthd %s can't start (nothing was changed): %w", version,
			&gate.NewerDataError{Data: "the data in " + dir, Release: v.Release, Version: v.ClusterVersion})
	}
	return v, nil
}

// checkReadableData returns an error if the data directory is too new or too old for this berthd. It doesn't modify the
// directory.
func checkReadableData(dir string) error {
	if _, err := readDataVersion(dir); err != nil {
		return err
	}
	return refuseFormat0(dir)
}

// withReadableData wraps run so that it fails if this berthd can't read the data directory. A command that stops a
// running berthd needs this check first, because the new berthd wouldn't start in its place.
func withReadableData(run runFunc) runFunc {
	return func(cmd *cobra.Command, cfg config.Config) error {
		if err := checkReadableData(cfg.DataDir); err != nil {
			return err
		}
		return run(cmd, cfg)
	}
}

// recordDataVersion updates dataVersionFile if needed. It never lowers the recorded cluster version.
func recordDataVersion(dir string, clusterVersion uint64) error {
	recorded, err := readDataVersion(dir)
	if err != nil {
		return err
	}

	updated := dataVersion{ClusterVersion: max(recorded.ClusterVersion, clusterVersion), Release: version}
	if updated == recorded {
		return nil
	}

	text, err := json.Marshal(updated)
	if err != nil {
		return err
	}
	return durablefile.Write(filepath.Join(dir, dataVersionFile), append(text, '\n'))
}

// forgetDataVersion removes dataVersionFile after a join or a restore. Until then, the node was a cluster of its own at
// the newest cluster version. Its new cluster may be at an older version, in which case the file would needlessly block
// a rollback to an older berthd.
func forgetDataVersion(dir string) error {
	return os.RemoveAll(filepath.Join(dir, dataVersionFile))
}

// onClusterVersion saves the cluster version that the agent has learned from the servers.
func (p *components) onClusterVersion(clusterVersion uint64) {
	if err := recordDataVersion(p.config.DataDir, clusterVersion); err != nil {
		p.log.Warn("failed to save the cluster version; an unsupported downgrade won't be caught at startup",
			"error", err)
	}
}
