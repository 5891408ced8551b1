package simhost

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"berth/model"
	"berth/model/jobmetrics"
	"berth/model/listing"
	"berth/runtime"
	"berth/runtime/metricsfile"
)

// errNoDisk is returned for operations that would need real storage.
var errNoDisk = model.Errorf(model.CodeConflict, "can't add or remove files or images in the demo").
	Advise("For a real cluster, start berthd without --demo")

// files maps the paths of a container's files to their contents. Directories only exist implicitly, as path prefixes.
type files map[string]string

// dataDir returns the path at which the container's volume is mounted, which is also its working directory.
func (c *container) dataDir() string { return cmp.Or(c.run.Spec.VolumePath, "/workspace") }

// filesOf returns the made-up files that are in a container right now.
func (h *Host) filesOf(c *container) files {
	tree := files{
		path.Join(c.dataDir(), "README.md"): "# " + c.name + "\n\nThis is a berth demo. All files are simulated.\n",
		path.Join(c.dataDir(), "train.py"): "import json, os\n\n" +
			"with open(os.environ[\"BERTH_RESULTS\"] + \"/metrics.json\", \"a\") as metrics:\n" +
			"    print(json.dumps({\"step\": 0, \"val_loss\": 3.9}), file=metrics)\n",
	}

	if c.hasMetrics() {
		tree[runtime.ResultsPath+"/metrics.json"] = c.metricsAt(c.ageAt(h.Now()))
	} else {
		tree[runtime.ResultsPath+"/README.md"] = "Jobs write their results to this directory.\n"
	}
	return tree
}

// pathsUnder returns the sorted paths of all files under the directory name. If name is a file, it returns just that
// path.
func (f files) pathsUnder(name string) []string {
	prefix := strings.TrimSuffix(name, "/") + "/"
	paths := slices.Sorted(maps.Keys(f))
	return slices.DeleteFunc(paths, func(p string) bool {
		return p != name && !strings.HasPrefix(p, prefix)
	})
}

// exists reports whether name is a file or a directory.
func (f files) exists(name string) bool { return len(f.pathsUnder(name)) > 0 }

// entries returns the names of the files and subdirectories directly in dir.
func (f files) entries(dir string) (names []string) {
	for _, p := range f.pathsUnder(dir) {
		relative := strings.TrimPrefix(p[len(dir):], "/")
		name, _, _ := strings.Cut(relative, "/")
		if name != "" {
			names = append(names, name)
		}
	}
	return slices.Compact(names)
}

// findFiles returns a run's container and its files. It returns an error unless name is a file or directory there.
func (h *Host) findFiles(run, name string) (container, files, error) {
	// Search every node, because the volume may have moved since the run.
	for _, node := range h.Nodes() {
		c, ok := node.container(run)
		if !ok {
			continue
		}
		tree := h.filesOf(&c)
		if tree.exists(name) {
			return c, tree, nil
		}
	}
	return container{}, nil, model.Errorf(model.CodeNotFound, "%s not found in the container", name)
}

// OpenDisk implements [model.NodeService]. A finished run's files can still be read by its ID, so OpenDisk returns that
// ID.
func (h *Host) OpenDisk(_ context.Context, disk model.StoredDisk) (string, error) {
	return disk.Run, nil
}

// ListFiles implements [model.NodeService].
func (h *Host) ListFiles(_ context.Context, run, name string) (*listing.Listing, error) {
	name = path.Clean(name)
	c, tree, err := h.findFiles(run, name)
	if err != nil {
		return nil, err
	}

	describe := func(name string) listing.File {
		if text, isFile := tree[name]; isFile {
			return listing.File{
				Name:       path.Base(name),
				Type:       listing.TypeFile,
				Size:       new(int64(len(text))),
				Mode:       "0644",
				ModifiedAt: c.started,
			}
		}
		return listing.File{Name: path.Base(name), Type: listing.TypeDirectory, Mode: "0755", ModifiedAt: c.started}
	}

	l := &listing.Listing{File: describe(name), Path: name}
	for _, entry := range tree.entries(name) {
		l.Entries = append(l.Entries, describe(path.Join(name, entry)))
	}
	return l, nil
}

// CopyFrom implements [model.NodeService]. It writes the file or directory name to w as a tar archive.
func (h *Host) CopyFrom(_ context.Context, run, name string, w io.Writer) error {
	if model.MeansResults(name) {
		name = runtime.ResultsPath
	}
	name = path.Clean(name)
	c, tree, err := h.findFiles(run, name)
	if err != nil {
		return err
	}

	archive := tar.NewWriter(w)

	// If name is a directory other than the root, the archive starts with an entry for it.
	if _, isFile := tree[name]; !isFile && name != "/" {
		header := &tar.Header{
			Typeflag: tar.TypeDir,
			Name:     path.Base(name) + "/",
			Mode:     0o755,
			ModTime:  c.started,
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
	}

	// Paths in the archive are relative to the parent of name.
	parent := path.Dir(name)
	for _, p := range tree.pathsUnder(name) {
		header := &tar.Header{
			Name:    strings.TrimPrefix(p[len(parent):], "/"),
			Mode:    0o644,
			Size:    int64(len(tree[p])),
			ModTime: c.started,
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := io.WriteString(archive, tree[p]); err != nil {
			return err
		}
	}
	return archive.Close()
}

// RunMetrics implements [model.NodeService].
func (h *Host) RunMetrics(_ context.Context, request jobmetrics.Request) (summaries []jobmetrics.Summary, err error) {
	for _, run := range request.Runs {
		c, ok := h.container(run)
		if !ok || !c.hasMetrics() {
			continue
		}

		text := c.metricsAt(c.ageAt(h.Now()))
		summary := metricsfile.Parse([]byte(text))
		summary.Run = run
		summaries = append(summaries, summary.WithCurve(request.Curve))
	}
	return summaries, nil
}

// CopyTo implements [model.NodeService], and always fails.
func (h *Host) CopyTo(context.Context, string, string, io.Reader) (string, error) {
	return "", errNoDisk
}

// CopyResultsForBackup implements [model.NodeService]. Simulated results are small, so it leaves nothing out.
func (h *Host) CopyResultsForBackup(ctx context.Context, disk string, _ int64, w io.Writer) error {
	return h.CopyFrom(ctx, disk, model.AllResults, w)
}

// MeasureResults implements [model.NodeService].
func (h *Host) MeasureResults(_ context.Context, run, _ string) (size model.ResultsSize, err error) {
	_, tree, err := h.findFiles(run, runtime.ResultsPath)
	if err != nil {
		return size, err
	}
	for _, p := range tree.pathsUnder(runtime.ResultsPath) {
		size.Bytes += int64(len(tree[p]))
	}
	return size, nil
}

// StoreUpload implements [model.NodeService]. It hashes the archive and discards it.
func (h *Host) StoreUpload(_ context.Context, uploader string, archive io.Reader) (model.Upload, error) {
	hash := sha256.New()
	size, err := io.Copy(hash, io.LimitReader(archive, model.MaxUploadBytes))
	return model.Upload{ID: fmt.Sprintf("%s%x", uploader, hash.Sum(nil)), Size: size, Node: h.ID}, err
}

// ListUploadChunks implements [model.NodeService].
func (h *Host) ListUploadChunks(context.Context, string, string) ([]string, error) {
	return nil, nil
}

// ReadUpload implements [model.NodeService]. All uploads are empty.
func (h *Host) ReadUpload(context.Context, string, int64) ([]byte, error) { return nil, nil }
