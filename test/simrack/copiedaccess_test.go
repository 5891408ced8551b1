package simrack

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
)

// wantAccess checks whom an instance is open to, in the syntax of --access.
func wantAccess(t *testing.T, u *User, name string, want ...string) {
	t.Helper()
	inst, err := u.client.Instances.Get(t.Context(), name)
	u.rack.Must(err)

	var got []string
	if inst.ResultsAccess != model.ResultsOwner {
		got = append(got, "results="+string(inst.ResultsAccess))
	}
	if inst.WebAccess != model.WebOwner {
		got = append(got, "web="+string(inst.WebAccess))
	}
	for _, user := range inst.WebUsers {
		got = append(got, "web="+user)
	}
	for _, port := range inst.PublicPorts {
		got = append(got, "port:"+port+"=public")
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s has the access %q, want %q", name, got, want)
	}
}

func TestRerunIsPrivate(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		anna, bob := root.AddMember("anna"), root.AddMember("bob")
		shared := "--access results=members "
		for name, flags := range map[string]string{
			"job":   shared + "-p web:80 -p db:5432/tcp --access web=public --access port:db=public",
			"sweep": shared + "--array 0-1",
			"gang":  shared + "--gang 2 -p web:80 --access web=bob",
		} {
			submit(anna, name, append(strings.Fields(flags), "--", "sleep", "1")...)
		}

		for original, name := range map[string]string{"job": "a", "sweep": "b", "sweep_1": "c", "gang": "d", "gang-1": "e"} {
			anna.Berth("run", "-d", name, "--like", original)
			wantAccess(t, anna, name)
		}
		time.Sleep(time.Minute)
		bob.Berth("logs", "anna/sweep_1")
		for _, name := range []string{"a", "b_1", "c", "d-1"} {
			wantRefusal(t, bob, "belongs to anna", "logs", "anna/"+name)
		}
		wantAccess(t, anna, "job", "results=members", "web=public", "port:db=public")

		// Neither an admin's rerun nor a workspace's default shares it.
		root.Berth("workspace", "set", "default", "--access", "results=members")
		root.Berth("run", "-d", "f", "--like", "anna/job")
		wantAccess(t, root.User, "f")

		anna.Berth(strings.Fields("run -d g --like a " + shared + "--access web=bob --access port:5432=public")...)
		wantAccess(t, anna, "g", "results=members", "web=bob", "port:db=public")
		wantRefusal(t, anna, "has no port", "run", "-d", "--like", "a", "--access", "port:99=public")
	})
}

func TestSetupOfSharedJobIsPrivate(t *testing.T) {
	programs := map[string]Program{runtime.HelperPath: runSetup}
	Run(t, Config{Servers: 1, Programs: programs, SaveTime: time.Hour}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		r.env.Dir = t.TempDir()
		writeProjectFile(r, "berth.yaml", "setup: make\n")
		submit(anna, "train", "--trust", "--access", "results=members", "--", "true")
		anna.Berth("set", "train", "--access", "results=owner")

		job, err := anna.client.Instances.Get(t.Context(), "train")
		r.Must(err)
		wantAccess(t, anna, job.SetupJob)
	})
}

func TestRestoreKeepsPortsClosed(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		r.env.Dir = t.TempDir()
		writeProjectFile(r, "berth.yaml", "image: "+Image+"\n")
		ports := "--api services -p a:80 -p b:81 --access port:a=public --access port:b=public"
		root.Berth(strings.Fields("up nb --trust --no-start " + ports + " -- sleep 9999")...)
		root.Berth("admin", "node", "cordon", root.Name)
		submit(root.User, "queued", strings.Fields(ports+" -- sleep 9999")...)

		restore := saveSnapshot(t, root)
		for _, name := range []string{"nb", "queued"} {
			root.Berth("set", name, "--access", "port:a=owner", "--api", "none")
		}
		restore()

		root.Berth("admin", "node", "uncordon", root.Name)
		root.Berth("up", "nb", "--trust", "--recreate", "--yes")
		for _, name := range []string{"nb", "queued"} {
			run, _ := root.AwaitRunning(name, 1)
			wantAccess(t, root.User, name, "port:b=public")
			if run.Spec.API != "" {
				t.Errorf("%s has the API access %q", name, run.Spec.API)
			}
		}
	})
}
