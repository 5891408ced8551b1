package agent

import (
	"context"
	"fmt"

	"berth/agent/diskusage"
	"berth/model"
)

// DiskFiles implements model.NodeService. Concurrent calls share one measurement, and must not change it.
func (a *Agent) DiskFiles(ctx context.Context) (model.DiskFiles, error) {
	measured, err, _ := a.diskMeasurements.Do("", func() (any, error) {
		// Other callers may be waiting for the result, so it doesn't depend on this one.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), model.DiskFilesTimeout)
		defer cancel()
		return a.measureDisk(ctx)
	})
	if err != nil {
		return model.DiskFiles{}, model.Errorf(model.CodeUnavailable,
			"node %s can't measure its disk: %v", a.cfg.Facts.Name, err)
	}
	return measured.(model.DiskFiles), nil
}

func (a *Agent) measureDisk(ctx context.Context) (model.DiskFiles, error) {
	files, err := diskusage.Measure(ctx, a.cfg.Dir)
	if err != nil || a.cfg.ImageBytes == nil {
		return files, err
	}

	// containerd often doesn't respond on a full disk, which is when the other figures are needed most.
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	files.Images, err = a.cfg.ImageBytes(ctx)
	if err != nil {
		files.ImagesProblem = fmt.Sprintf("can't measure images: %v", err)
	}
	return files, nil
}
