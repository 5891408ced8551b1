package containerd

import (
	"context"
	"fmt"
	"path/filepath"

	"berth/internal/secretscan"
	"berth/runtime"
	"berth/runtime/containerd/layerdiff"
)

// diskLayout tells berth-helper, which doesn't import package runtime, how a disk is laid out.
var diskLayout = layerdiff.DiskLayout{
	Data:  "/" + runtime.DiskData,
	Roots: "/(" + runtime.DiskRoot + "|" + runtime.DiskOldRoot + ")/" + runtime.LayerUpper + "|/" + runtime.DiskPrevious + "/[^/]+",
}

// FindSecretsInImage implements runtime.Saver. It searches a local image for secrets.
func (r *Runtime) FindSecretsInImage(
	ctx context.Context, reference, digest string, search secretscan.Search,
) ([]secretscan.Finding, error) {
	image, _, err := r.findImage(ctx, reference, digest)
	if err != nil {
		return nil, err
	}
	return r.SearchImage(ctx, image, search)
}

// FindSecretsOnDisk implements runtime.Saver. It searches the files on a container's volume for secrets.
func (r *Runtime) FindSecretsOnDisk(
	ctx context.Context, container string, search secretscan.Search,
) ([]secretscan.Finding, error) {
	record, err := r.client.ContainerService().Get(ctx, container)
	if err != nil {
		return nil, r.client.WrapError(err, "container %s", container)
	}

	disk := record.Labels[diskLabel]
	if disk == "" {
		return nil, fmt.Errorf("%w: container %s has no volume", runtime.ErrInvalid, container)
	}

	if search.Logins != nil && search.Logins.Home == "" {
		logins := *search.Logins
		logins.Home = readLayerBase(filepath.Join(disk, runtime.DiskRoot)).home
		search.Logins = &logins
	}

	uploadDir := record.Labels[codeLabel] // the files that the user uploaded, if any
	if uploadDir == "" {
		return layerdiff.FindSecrets(ctx, r.cfg.Helper, disk, diskLayout, search)
	}

	// The container sees its data directory as an overlay on top of the uploaded files, and so would the volume's next
	// owner. Uploaded files therefore count, unless they've been deleted or replaced. First search everything except
	// the raw data directory and the upload's archive, and then search the merged files.
	found, err := layerdiff.FindSecrets(ctx, r.cfg.Helper, disk, diskLayout, search, "/"+runtime.DiskData, "/"+runtime.DiskUpload)
	if err != nil {
		return nil, err
	}

	err = r.withDataDir(disk, uploadDir, func(dir string) error {
		inData, err := layerdiff.FindSecretsInData(ctx, r.cfg.Helper, dir, diskLayout, search)
		for _, finding := range inData {
			finding.File = "/" + runtime.DiskData + finding.File
			found = append(found, finding)
		}
		return err
	})
	return found, err
}
