package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/test/support/tier"
)

// TestTwelvePeopleUseAllGPUs has the setup of the README: all people are in one workspace, and nobody sets a limit.
func TestTwelvePeopleUseAllGPUs(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t, "--simulate-gpus", "A100-SXM4-80GB:16")
	d.Up()
	d.Prepare()
	var all sync.WaitGroup
	for i, name := range strings.Fields("anna ben carla dora emil fatima goran hana ivan jun kofi lena") {
		p, gpus := d.newPerson(name), "1"
		if i < 4 {
			gpus = "2"
		}
		all.Go(func() {
			r := p.berth("", "up", "-d", name+"-nb", "-t", "demo", "--gpus", gpus, "--cpus", "0.1", "--memory", "64MiB", "--storage", "16MiB")
			if r.Code != 0 {
				t.Errorf("%s is refused: %s", name, r.Stderr)
			}
		})
	}
	all.Wait()
	d.Eventually("twelve people hold 16 GPUs", func(ctx context.Context) error {
		runs, err := d.Client.Runs.List(ctx, client.ListOptions{Phase: string(model.PhaseRunning)})
		if err != nil {
			return err
		}
		holders, people := map[string]string{}, map[string]bool{}
		for _, run := range runs.Items {
			for _, device := range run.Devices {
				holders[device.UUID], people[run.User] = run.User, true
			}
		}
		if len(holders) != 16 || len(people) != 12 {
			return fmt.Errorf("holders of the GPUs: %v", holders)
		}
		return nil
	})
}
