package images

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/runtime"
)

// SaveContainer saves a running container as an image, and returns once the cluster has recorded it.
func (s *Service) SaveContainer(ctx context.Context, instruction model.SaveInstruction) (model.SavedImage, error) {
	unlock, err := s.saves.Lock(ctx, instruction.Name)
	if err != nil {
		return model.SavedImage{}, err
	}
	defer unlock()

	// A setup is a job that runs the commands in berth.yaml, and whose container is then saved as an image. If the
	// leader changes before that save is recorded, the new leader asks for it again, and the image may already exist.
	_, name := oci.CutScope(instruction.Name)
	isSetup := setupcache.IsImage(name)
	if isSetup {
		images, err := s.store.cfg.Runtime.Images(ctx)
		if err != nil {
			return model.SavedImage{}, s.saveError(instruction.Name, err)
		}

		at := slices.IndexFunc(images, func(i runtime.Image) bool { return i.Reference == instruction.Name })
		if at >= 0 {
			result := s.setups.get(instruction.Name)
			result.Image = nodeImage(images[at])
			return result, s.report(ctx)
		}
	}

	base, err := s.store.findOrPull(ctx, instruction.Owner, instruction.Base)
	if err != nil {
		return model.SavedImage{}, err
	}

	defer s.store.setProgress(instruction.Name, nil)
	progress := func(bytes int64) { s.store.setProgress(instruction.Name, &oci.PullProgress{DoneBytes: bytes}) }

	saved, err := s.store.cfg.Runtime.Save(ctx, runtime.SaveSpec{
		Container:        instruction.Container,
		Base:             base,
		Source:           s.store.sourceWithPeers(instruction.Base),
		Name:             instruction.Name,
		Needed:           instruction.Needed,
		Search:           instruction.Search,
		Env:              instruction.Env,
		ReplacesSetupEnv: instruction.ReplacesSetupEnv,
		Progress:         progress,
	})
	if err != nil {
		return model.SavedImage{}, s.saveError(instruction.Name, err)
	}

	result := model.SavedImage{
		Image:    nodeImage(saved.Image),
		Logins:   saved.Logins,
		Packages: saved.Packages,
		Secrets:  saved.Secrets,
	}
	if isSetup {
		s.setups.add(instruction.Name, result)
	}

	// The image exists now, so the call must not fail just because the container stops and ctx is canceled.
	reportCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveReportTimeout)
	defer cancel()
	return result, s.report(reportCtx)
}

// maxRecentSaves limits recentSaves. A save is normally repeated within seconds.
const maxRecentSaves = 64

// recentSaves remembers the results of the latest saves, so that a repeated request gets the same answer. Parts of a
// result, such as Logins and Secrets, can't be recovered from the image. It's safe for concurrent use.
type recentSaves struct {
	mu      sync.Mutex
	names   []string           // oldest first
	results []model.SavedImage // in the order of names
}

func (r *recentSaves) add(name string, result model.SavedImage) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if len(r.names) == maxRecentSaves {
		r.names = r.names[1:]
		r.results = r.results[1:]
	}
	r.names = append(r.names, name)
	r.results = append(r.results, result)
}

// get returns the result of the save with the given name, or the zero value if it has been forgotten.
func (r *recentSaves) get(name string) model.SavedImage {
	r.mu.Lock()
	defer r.mu.Unlock()

	if at := slices.Index(r.names, name); at >= 0 {
		return r.results[at]
	}
	return model.SavedImage{}
}

// saveReportTimeout limits the wait for the cluster to record a saved image.
const saveReportTimeout = time.Minute

// SpaceForSave returns the space that SaveContainer would have.
func (s *Service) SpaceForSave(ctx context.Context, request oci.SpaceRequest) (oci.Space, error) {
	space, err := s.store.cfg.Runtime.SpaceForSave(ctx, request)
	if err != nil {
		return oci.Space{}, s.saveError(request.Name, err)
	}
	return space, nil
}

// PublishImage shares a workspace member's image by giving it a second name, and returns once the cluster has recorded
// it. needed lists the digests of images that must be kept even if they lose their name.
func (s *Service) PublishImage(ctx context.Context, reference, name string, needed ...string) (model.NodeImage, error) {
	image, err := s.store.cfg.Runtime.PublishImage(ctx, reference, name, needed...)
	if err != nil {
		return model.NodeImage{}, s.saveError(name, err)
	}
	return nodeImage(image), s.report(ctx)
}

// saveError converts an error from saving or publishing an image to an API error.
func (s *Service) saveError(name string, err error) error {
	_, name = oci.CutScope(name) // the name as users see it
	switch {
	case errors.Is(err, runtime.ErrNotRunning):
		return model.Errorf(model.CodeConflict, "image %s wasn't saved: the instance stopped during the save", name).
			Advise("Try again")
	case errors.Is(err, runtime.ErrInvalid):
		return model.Errorf(model.CodeConflict, "can't create image %s: %s", name, errorDetail(err, runtime.ErrInvalid))
	case errors.Is(err, runtime.ErrNoSpace):
		return model.NewImageSpaceError(s.store.cfg.Node, name, errorDetail(err, runtime.ErrNoSpace))
	case errors.Is(err, runtime.ErrNotFound):
		return model.Errorf(model.CodeConflict, "node %s can't store image %s: %v", s.store.cfg.Node, name, err).
			Advise("Try again")
	case runtime.IsUnavailable(err):
		return s.store.cfg.Unavailable(err)
	}
	return model.Errorf(model.CodeInternal, "node %s can't store image %s: %v", s.store.cfg.Node, name, err)
}
