package simrack

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"berth/model"
)

// Three servers vote at each moment while an operator replaces a server as the guide says.
func TestReplacedServerVotesUntilSuccessorDoes(t *testing.T) {
	Run(t, Config{Servers: 3, Workers: 1}, func(t *testing.T, r *Rack) {
		old := r.Leader()
		stays := Without(r.Servers(), old)[0]
		var watcher sync.WaitGroup
		defer watcher.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		watcher.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
				all, err := stays.Client().Servers(ctx)
				if voters := slices.DeleteFunc(all, func(s model.Server) bool { return !s.Voter }); err == nil && len(voters) < 3 {
					t.Errorf("the voters are %+v", voters)
					return
				}
			}
		})
		stays.Berth("admin", "node", "set", r.Workers()[0].Name, "--role", "server")
		stays.Berth("admin", "node", "set", old.Name, "--role", "worker")
		stays.AwaitVoters(3)
	})
}
