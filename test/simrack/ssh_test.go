package simrack

import (
	"strings"
	"testing"
	"time"
)

// An editor that reconnects by itself doesn't undo an idle stop. A person who comes back later starts the instance.
func TestReconnectingEditorStartsNothing(t *testing.T) {
	for name, flags := range map[string]string{"dev box": "", "service": "--serve 8000 -- serve"} {
		t.Run(name, func(t *testing.T) {
			withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
				host := m.Hosts[0]
				connect := func(wantAttempts int) string {
					t.Helper()
					said, _ := host.TryBerth(t.Context(), "ssh-proxy", "--start", "--", "dev.berth")
					if got := instanceNamed(host.User, "dev").Attempts; got != wantAttempts {
						t.Fatalf("dev has been started %d times, want %d. The proxy said: %s", got, wantAttempts, said)
					}
					return said
				}

				host.do("up dev --gpus 1 --idle-timeout 5m --image " + Image + " " + flags)
				stopAllWork(host)
				time.Sleep(7 * time.Minute)

				for range 2 {
					if said := connect(1); !strings.Contains(said, "berth start dev") {
						t.Errorf("the refusal lacks the command: %s", said)
					}
					time.Sleep(15*time.Minute - time.Second)
				}
				time.Sleep(time.Second)
				connect(2)

				host.do("stop dev --wait")
				connect(3)
			})
		})
	}
}

// berth ssh --start passes these flags to its proxy.
func TestExplicitStartWorksRightAfterAnIdleStop(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		host.do("up dev --gpus 1 --idle-timeout 5m --image " + Image)
		stopAllWork(host)
		time.Sleep(7 * time.Minute)

		_, _ = host.TryBerth(t.Context(), "ssh-proxy", "--start", "--after-idle-stop", "--", "dev.berth") // there is no SSH server
		host.AwaitRunning("dev", 2)
	})
}
