package simrack

import (
	"testing"
	"time"

	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

// No rank of a gang starts or pays while the other host pulls the image, or while the hosts can't exchange the packets
// of the gang.
func TestGangStartsTogether(t *testing.T) {
	tier.Invariant(t)
	const image = "registry.example.org/lab/train:1"
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		first, second := r.Hosts[0], r.Hosts[1]
		for _, h := range r.Hosts {
			h.Containers.Offer(runtimetest.Remote{Reference: image})
		}
		first.Berth("admin", "price", "set", "gpu", "a100", "2")
		submitGang := func(name string) { // each rank needs all GPUs of a host
			submit(first.User, name, "--image", image, "--gang", "2", "--gpus", "2", "--", "sleep", "5")
		}
		wantStartAfter := func(name string, repair func()) {
			t.Helper()
			time.Sleep(10 * time.Second)
			earliest := time.Now().Truncate(time.Second)
			repair()
			for _, rank := range []string{name + "-0", name + "-1"} {
				first.Berth("wait", rank)
				inst, err := first.Client().Instances.Get(t.Context(), rank)
				r.Must(err)
				run, err := first.LatestRun(t.Context(), rank)
				r.Must(err)
				if run.Restarts != 0 || run.Cost == 0 || inst.Cost != run.Cost ||
					run.Times.Starting.Before(earliest) || run.ChargedMS > time.Since(earliest).Milliseconds() {
					t.Errorf("%s could start at %s, and has cost %d micro-USD: %+v", rank, earliest, inst.Cost, run)
				}
			}
		}

		release := second.Containers.Block("Unpack")
		submitGang("pull")
		first.Await(`1 of 2 ranks ready; pull-\d is pulling its image`, "ps", "-a", "-o", "json")
		r.Kill(first) // the leader, and the agent of the ready rank
		first.Start()
		wantStartAfter("pull", release)

		first.Networks.SetUnreachable(0, 1)
		second.Networks.SetUnreachable(0, 1)
		submitGang("blocked")
		first.Await("avoiding this pair until ", "ps", "-a", "-o", "json")
		wantStartAfter("blocked", func() {
			first.Networks.SetUnreachable()
			second.Networks.SetUnreachable()
			first.Berth("admin", "node", "uncordon", second.Name)
		})
	})
}
