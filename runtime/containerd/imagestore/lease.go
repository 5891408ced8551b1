package imagestore

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/containerd/v2/core/leases"
)

const (
	// leaseDuration is the lifetime of a lease. After a crash, containerd's garbage collector can
	// delete the leftovers when the lease has expired.
	leaseDuration = time.Hour
	// leaseDeleteTimeout limits the deletion of a lease, which continues after the end of the caller's context.
	leaseDeleteTimeout = 30 * time.Second
	// pullLeaseDuration is the lifetime of the lease of a pull. It limits the duration of a pull,
	// and the time for which the content of an unfinished pull is kept.
	pullLeaseDuration = 24 * time.Hour
	// labelPull is the label of the lease of a pull. Its value is the full name of the image.
	labelPull = "berth.dev/pull"
)

// createPullLease returns a context with a new lease for a pull. The lease protects the content
// that is fetched with this context from containerd's garbage collector, and also the content of
// earlier, unfinished pulls of the same image. The lease exists until deleteLease is called or
// until it expires.
func (s *Store) createPullLease(ctx context.Context, full string) (leased context.Context, lease leases.Lease, err error) {
	manager := s.client.LeasesService()
	old, err := manager.List(ctx, fmt.Sprintf("labels.%q==%q", labelPull, full))
	if err != nil {
		return nil, lease, s.client.WrapError(err, "list containerd leases")
	}

	lease, err = manager.Create(ctx, leases.WithRandomID(), leases.WithExpiration(pullLeaseDuration),
		leases.WithLabels(map[string]string{labelPull: full}))
	if err != nil {
		return nil, lease, s.client.WrapError(err, "create containerd lease")
	}

	for _, before := range old {
		if err := s.moveLease(ctx, before, lease); err != nil {
			s.cfg.Log.Warn("failed to keep content from an earlier pull; it may be downloaded again", "image", full, "error", err)
		}
	}
	return leases.WithLease(ctx, lease.ID), lease, nil
}

func (s *Store) moveLease(ctx context.Context, from, to leases.Lease) error {
	manager := s.client.LeasesService()
	resources, err := manager.ListResources(ctx, from)
	if err != nil {
		return err
	}
	for _, resource := range resources {
		if err := manager.AddResource(ctx, to, resource); err != nil {
			return err
		}
	}
	return manager.Delete(ctx, from)
}

// RemoveUnfinishedPulls implements runtime.Puller.
func (s *Store) RemoveUnfinishedPulls(ctx context.Context) error {
	list, err := s.client.LeasesService().List(ctx, fmt.Sprintf("labels.%q", labelPull))
	if err != nil {
		return s.client.WrapError(err, "list containerd leases")
	}
	for _, lease := range list {
		if _, running := s.pullMeters.Load(lease.Labels[labelPull]); !running {
			s.deleteLease(ctx, lease)
		}
	}
	return nil
}

// CreateLease returns a context with a new lease. Until release is called, containerd's garbage
// collector keeps everything that is created with this context. release also deletes the objects to
// which nothing refers at that time.
func (s *Store) CreateLease(ctx context.Context) (leased context.Context, release func(), err error) {
	lease, err := s.client.LeasesService().Create(ctx, leases.WithRandomID(), leases.WithExpiration(leaseDuration))
	if err != nil {
		return nil, nil, s.client.WrapError(err, "create containerd lease")
	}
	return leases.WithLease(ctx, lease.ID), func() { s.deleteLease(ctx, lease) }, nil
}

// deleteLease deletes a lease, and the content to which nothing refers any more.
func (s *Store) deleteLease(ctx context.Context, lease leases.Lease) {
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaseDeleteTimeout)
	defer cancel()
	if err := s.client.LeasesService().Delete(bounded, lease, leases.SynchronousDelete); err != nil {
		s.cfg.Log.Warn("failed to delete containerd lease; it will expire automatically", "error", err, "labels", lease.Labels)
	}
}
