package agent

import (
	"context"
	"errors"
	"fmt"
	"io"

	"berth/model"
	"berth/runtime"
	"berth/runtime/archive"
	"berth/runtime/outputs"
	"berth/runtime/resultfiles"
)

// MeasureResults implements model.NodeService.
func (a *Agent) MeasureResults(ctx context.Context, run, path string) (model.ResultsSize, error) {
	var size outputs.Size
	err := a.files.ReadResults(ctx, run, runtime.ResultsPath, func(_ context.Context, results *resultfiles.Tree) error {
		size.Declared, size.Collected = results.Sizes()
		return nil
	})
	if errors.Is(err, resultfiles.ErrNeedsContainer) {
		err = a.files.Use(ctx, run, func(ctx context.Context) error {
			dir, err := a.volumeDirOf(ctx, run)
			if err != nil {
				return err
			}
			if dir == "" {
				return model.Errorf(model.CodeConflict, "the run has no volume")
			}
			size, err = outputs.Measure(ctx, dir)
			return err
		})
	}
	if err != nil {
		return model.ResultsSize{}, err
	}

	if path == model.DeclaredResults {
		size.Collected = 0
	}
	return model.ResultsSize{Bytes: size.Declared + size.Collected, IsAtLeast: size.IsAtLeast}, nil
}

// CopyResultsForBackup implements model.NodeService.
func (a *Agent) CopyResultsForBackup(ctx context.Context, disk string, maxCollectedBytes int64, w io.Writer) error {
	const withCollected = true

	err := a.files.ReadResults(ctx, disk, runtime.ResultsPath, func(ctx context.Context, results *resultfiles.Tree) error {
		if _, collected := results.Sizes(); collected > maxCollectedBytes {
			return resultfiles.ErrTooLarge
		}
		return results.WriteResults(ctx, w, withCollected)
	})
	if !errors.Is(err, resultfiles.ErrNeedsContainer) {
		return err
	}

	return a.files.Use(ctx, disk, func(ctx context.Context) error {
		dir, err := a.volumeDirOf(ctx, disk)
		if err != nil {
			return err
		}
		declared, hasCollected := outputs.Declared(dir)
		if !hasCollected {
			return a.copyResultsFromContainer(ctx, disk, withCollected, w)
		}

		part, err := outputs.Fit(dir, maxCollectedBytes)
		if err != nil {
			return fmt.Errorf("choose the results to back up: %w", err)
		}
		if part.LeftOut == "" {
			return a.copyResultsFromContainer(ctx, disk, withCollected, w)
		}

		mark := archive.Mark{Declared: declared, Missing: part.LeftOut, IsBackup: true}
		return a.CopyPartOfResults(ctx, disk, part.Names, archive.MarkCollected(w, mark))
	})
}
