package agent

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"berth/gpu"
	"berth/model"
)

// An assignment is the cluster's description of one run on this node. A berthd that restarts while it can't reach the
// cluster still has to manage its runs, so the agent caches their assignments in Config.CacheDir, one file per run. The
// cache holds secrets and is valid for one boot only, so it belongs on a tmpfs.

// cachedAssignment is the format of a file in the cache.
type cachedAssignment struct {
	BootID     string            `json:"boot_id"`
	Cluster    string            `json:"cluster"`
	At         gpu.Epoch         `json:"at"`
	Assignment model.Assignment  `json:"assignment"`
	Secrets    map[string][]byte `json:"secrets,omitempty"` // the assignment's secrets, in plain text
}

// cacheView updates the cache with the assignments that view, an update from the cluster, adds, changes or removes. If
// that fails, it clears the cache, because a stale assignment could restart a run that has been stopped.
func (a *Agent) cacheView(view *model.AssignmentView) {
	dir := a.cfg.CacheDir
	if dir == "" {
		return
	}

	var err error
	if view.Snapshot {
		err = os.RemoveAll(dir)
	}

	err = errors.Join(err, os.MkdirAll(dir, 0o700))
	for _, run := range view.Removed {
		err = errors.Join(err, os.RemoveAll(a.cachePath(run)))
	}

	for i := range view.Upsert {
		err = errors.Join(err, a.cacheAssignment(view, &view.Upsert[i]))
	}

	if err != nil {
		err = errors.Join(err, os.RemoveAll(dir))
		a.warn("failed to cache assignments; if berthd restarts offline, it won't restart runs", err)
	}
}

func (a *Agent) cachePath(run string) string {
	return filepath.Join(a.cfg.CacheDir, filepath.Base(run)+".json")
}

func (a *Agent) cacheAssignment(view *model.AssignmentView, assignment *model.Assignment) error {
	notStarted := assignment.Phase.CanBecome(model.PhaseStarting)
	if notStarted {
		return nil // a run can't start without the leader, so there's no point in caching it
	}

	c := cachedAssignment{
		BootID:     a.cfg.BootID,
		Cluster:    view.Cluster,
		At:         view.At,
		Assignment: *assignment,
		Secrets:    map[string][]byte{},
	}
	for name, secret := range assignment.Secrets {
		c.Secrets[name] = []byte(secret.Reveal())
	}

	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return os.WriteFile(a.cachePath(assignment.Run), data, 0o600)
}

// useCachedAssignments falls back to the cache if the agent has no assignments yet.
func (a *Agent) useCachedAssignments() {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.view.hasAssignments() {
		return
	}

	files, _ := os.ReadDir(a.cfg.CacheDir) // there may be no cache
	for _, file := range files {
		// Skip files that are unreadable, damaged or left over from an earlier boot.
		data, err := os.ReadFile(filepath.Join(a.cfg.CacheDir, file.Name()))
		if err != nil {
			continue
		}
		var c cachedAssignment
		if err := json.Unmarshal(data, &c); err != nil || c.BootID != a.cfg.BootID {
			continue
		}

		c.Assignment.Secrets = map[string]model.Secret{}
		for name, secret := range c.Secrets {
			c.Assignment.Secrets[name] = model.NewSecret(string(secret))
		}

		a.view.assignments[c.Assignment.Run] = &c.Assignment
		a.view.clusterID = c.Cluster
		a.view.cachedIncarnation = c.At.Incarnation
	}
}
