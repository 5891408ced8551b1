package attacks

import (
	"context"
	"fmt"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/daemon"
	"berth/test/support/tier"
)

// TestReservedGPUsReachTheirHolder checks that a member can't keep GPUs from the holder of a reservation, neither with a
// run without an end nor by deleting the reservation. The reservation begins without any request, and the member's run
// starts again when the reservation is gone.
func TestReservedGPUsReachTheirHolder(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	anna, eve, ctx := d.As("anna", model.RoleMember), d.As("eve", model.RoleMember), t.Context()
	devices, err := d.Client.Devices.List(ctx, client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	all := len(devices.Items)
	if _, err := eve.Instances.Create(ctx, daemon.NewInstance("hog", "demo", all)); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("hog", "running")
	if _, err := anna.Instances.Create(ctx, daemon.NewInstance("thesis", "demo", all)); err != nil {
		t.Fatal(err)
	}

	request := model.CreateReservationRequest{User: "anna", GPUCount: all, DurationSeconds: 3600}
	if _, err := eve.Reservations.Create(ctx, request); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("a member reserves: %v", err)
	}
	request.From = time.Now().Add(2 * time.Second)
	r, err := d.Client.Reservations.Create(ctx, request)
	if err != nil {
		t.Fatal(err)
	}
	if err := eve.Reservations.Delete(ctx, r.Name); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("another member deletes the reservation: %v", err)
	}
	d.WaitFor("thesis", "running")
	d.Eventually("the reservation is active", func(ctx context.Context) error {
		if r, err := eve.Reservations.Get(ctx, r.Name); err != nil || !r.IsActive {
			return fmt.Errorf("%+v, %w", r, err)
		}
		return nil
	})
	d.StopInstance("thesis")
	d.WaitStatus("hog", model.StatusPending, model.ReasonWaitingForReservation)
	if err := anna.Reservations.Delete(ctx, r.Name); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("hog", "running")
}
