package simrack

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/test/support/tier"
)

func TestBackupOutlivesDeletion(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		admin := r.Hosts[0]
		admin.Berth("admin", "cluster", "set", "--trust-worker-volumes")
		newNotebook(admin.User, "template").Berth("rm", "template", "--yes")
		anna := admin.AddMember("anna")
		anna.Berth("up", "nb", "--template", "lab", "--storage", "16MiB")
		nb := &notebook{User: anna, name: "nb", sum: sha256.Sum256(nil)}
		nb.work()
		nb.stop()
		anna.Berth("volume", "backup", "nb")
		submit(anna, "s", "--sweep", "N=1,2", "--", "score", "0.5")
		anna.Berth("wait", "s")
		settle()

		anna.Berth("set", "nb", "--storage-policy", "delete")
		if said := anna.Berth("rm", "nb"); !strings.Contains(said, "berth up NAME --volume nb@latest") {
			t.Errorf("berth rm says %q", said)
		}
		anna.Berth("rm", "s", "--yes")
		settle()
		anna.Await(`nb .* deleted `, "volume", "ls")
		for _, args := range [][]string{{"nb", "--purge"}, {"nb@today"}} {
			if _, err := anna.TryBerth(t.Context(), append([]string{"volume", "rm"}, args...)...); !strings.Contains(fmt.Sprint(err), "cluster admin") {
				t.Errorf("berth volume rm %q: %v", args, err)
			}
		}
		dir := t.TempDir()
		anna.Berth("job", "results", "s_1", dir)
		if text, err := os.ReadFile(filepath.Join(dir, "metrics.json")); string(text) != `{"loss":0.5}` {
			t.Errorf("the results are %q: %v", text, err)
		}
		anna.Berth("up", "nb2", "--template", "lab", "--storage", "16MiB", "--volume", "nb@latest")
		nb.name = "nb2"
		nb.work()

		admin.Berth("volume", "rm", "anna/nb", "--purge")
		r.Within(time.Minute, func(ctx context.Context) error {
			if said, err := anna.TryBerth(ctx, "volume", "get", "nb"); err == nil {
				return fmt.Errorf("after the purge: %s", said)
			}
			return nil
		})
	})
}
