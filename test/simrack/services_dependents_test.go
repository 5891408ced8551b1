package simrack

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/api"
	"berth/test/support/tier"
)

// suggestedCommand returns the arguments of the berth command that pattern finds in out.
func suggestedCommand(t *testing.T, out, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(`berth (` + pattern + `)`).FindStringSubmatch(out)
	if match == nil {
		t.Fatalf("want the command berth %s, got:\n%s", pattern, out)
	}
	return match[1]
}

func TestRemovingTheOwnerOfASharedService(t *testing.T) {
	tier.Gate(t)
	for name, removal := range map[string]string{"member": "member rm anna", "user": "admin user rm anna --yes"} {
		t.Run(name, func(t *testing.T) {
			withSharedService(t, Config{Servers: 1}, "", func(t *testing.T, s *sharedService) {
				h := s.Hosts[0]
				upService(s.anna, "private")
				s.bob.do("notify add https://chat.example.org/bob")
				h.do("workspace create other") // commands now have to name their workspace

				out := h.do(removal)
				wantResponse(t, out, `Stopped 1 shared service that others may rely on`)

				// Anna is no longer a member, so this one can only be bob's.
				notifications := s.inbox.take()
				wantResponse(t, notifications, `shared service qwen was stopped.*anna was removed.*transfer former:anna/qwen`)
				if strings.Contains(notifications, "private") {
					t.Errorf("members were notified of a private service:\n%s", notifications)
				}

				// A caller learns the cause, but only for a name that was shared.
				wantResponse(t, s.bob.ask("qwen", ""), `^404.*its owner was removed`)
				wantResponse(t, s.bob.call("GET /services/qwen/", ""), `^404.*its owner was removed`)
				wantResponse(t, s.bob.ask("private", ""), `^404.*not found \(available`)
				wantResponse(t, s.bob.call("GET /services/private/", ""), `^404.*not found in workspace`)

				// The suggested commands bring the service back.
				carl := h.AddMember("carl")
				out = h.do(suggestedCommand(t, out, `-w \S+ transfer former:anna/qwen --to `) + "carl --yes")
				wantResponse(t, s.bob.ask("qwen", ""), `^404.*not found \(available`)
				carl.do(suggestedCommand(t, out, `-w \S+ set \S+ --access web=members`))
				carl.do("start qwen --wait")
				wantResponse(t, s.bob.ask("qwen", ""), `^200`)
			})
		})
	}
}

func TestTransferSaysThatAServiceIsNoLongerShared(t *testing.T) {
	tier.Gate(t)
	withSharedService(t, Config{Servers: 1}, "", func(t *testing.T, s *sharedService) {
		h := s.Hosts[0]
		s.bob.do("notify add https://chat.example.org/bob")
		upService(s.anna, "private")
		s.anna.do("stop qwen private --wait")

		const advice = `now private.*berth set bob/qwen --access web=members`
		wantResponse(t, h.do("transfer anna/qwen --to bob --yes"), advice)
		wantResponse(t, s.inbox.take(), `was transferred to you.*`+advice)

		if out := h.do("transfer anna/private --to bob --yes"); strings.Contains(out, "web=members") {
			t.Errorf("berth suggests sharing a private service:\n%s", out)
		}
	})
}

func TestRemovingASecretNamesTheInstancesThatNeedIt(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
		h := m.Hosts[0]
		anna, bob := h.AddMember("anna"), h.AddMember("bob")
		file := filepath.Join(t.TempDir(), "token")
		m.Must(os.WriteFile(file, []byte("hf_0123456789"), 0o600))
		setSecret := func(u *User, flags string) {
			u.do("secret set HF_TOKEN --from-file " + file + flags)
		}
		setSecret(anna, "")
		setSecret(bob, "")

		upService(anna, "asleep", "--secret", "HF_TOKEN")
		awaitSleep(anna, "asleep")
		upService(anna, "awake", "--secret", "HF_TOKEN")
		upService(anna, "stopped", "--secret", "HF_TOKEN")
		anna.do("stop stopped --wait")
		upService(anna, "unrelated")
		upService(bob, "other", "--secret", "HF_TOKEN")

		wantResponse(t, anna.do("secret rm HF_TOKEN"), `2 instances can't start again without HF_TOKEN: asleep, awake\.`)

		// The workspace's secret stands in for bob's, until it's deleted too.
		setSecret(h.User, " --shared")
		if out := bob.do("secret rm HF_TOKEN"); strings.Contains(out, "can't start") {
			t.Errorf("want no warning, got:\n%s", out)
		}
		setSecret(anna, "")
		wantResponse(t, h.do("secret rm HF_TOKEN --shared"), `without HF_TOKEN: bob/other\..*set HF_TOKEN --shared`)
	})
}

func TestAbsolutePathOfAServiceGetsAHint(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")

		// MCP's Python and TypeScript servers send their legacy SSE clients to the first two paths.
		for _, request := range []string{"POST /messages/?session_id=1", "POST /messages?sessionId=1", "POST /predict"} {
			wantResponse(t, anna.call(request, "{}"), `^404.*service's own hostname.*root path`)
		}

		for _, request := range []string{"POST /v1/messages", "POST " + api.BasePath + "/typo"} {
			if got := anna.call(request, "{}"); strings.Contains(got, "root path") {
				t.Errorf("%s: want no hint about services, got:\n%s", request, got)
			}
		}
	})
}
