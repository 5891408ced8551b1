package simrack

import (
	"slices"
	"strings"
	"testing"

	"berth/api/client"
	"berth/model"
)

// Each denied request has exactly one record, whichever part of berthd denies it.
func TestDeniedRequestsAreAudited(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		anna, carl := root.AddMember("anna"), root.AddMember("carl")
		submit(anna, "live", "--", "sleep", "infinity")
		submit(anna, "done", "--", "sleep", "1")
		anna.AwaitRunning("live", 1)
		anna.Await(`Status: SUCCEEDED`, "get", "done")

		request := model.CreateKeyRequest{Kind: model.KeyUser, User: "carl", ReadOnly: true}
		key, err := root.client.CreateKey(t.Context(), request)
		r.Must(err)
		reader := root.newUser(apiPort, key.Secret)

		readRecords := func() []model.AuditRecord {
			page, err := root.client.Audit.List(t.Context(), client.ListOptions{Actor: "carl", Limit: 100})
			r.Must(err)
			slices.Reverse(page.Items)
			return page.Items
		}

		seen := 0
		for _, c := range []struct {
			user    *User
			command string
			action  string // empty if the command isn't recorded
			job     string
		}{
			{carl, "stop anna/live", "stop_instance", "live"},
			{carl, "rm -y anna/done", "delete_instance", "done"},
			{carl, "set anna/done --access results=members", "update_instance", "done"},
			{carl, "start anna/done --yes", "start_instance", "done"},
			{carl, "restart anna/live", "restart_instance", "live"},
			{carl, "keep anna/live", "keep_instance", "live"},
			{carl, "exec anna/live -- true", "exec_in_instance", "live"},
			{carl, "admin node cordon " + r.Hosts[0].Name + " " + r.Hosts[1].Name, "cordon_node", ""},
			{carl, "admin price set gpu a100 1", "set_price", ""},
			{reader, "stop anna/live", "stop_instance", ""},
			{carl, "rm --dry-run anna/done", "", ""},
			{carl, "logs anna/live", "", ""},
		} {
			if text, err := c.user.TryBerth(t.Context(), strings.Fields(c.command)...); err == nil {
				t.Fatalf("berth %s succeeded: %s", c.command, text)
			}
			added := readRecords()[seen:]
			seen += len(added)
			if c.action == "" && len(added) == 0 {
				continue
			}
			if len(added) != 1 || added[0].Action != c.action || added[0].Result != string(model.CodeDenied) {
				t.Errorf("berth %s added %+v, want action %q", c.command, added, c.action)
				continue
			}

			if c.job != "" {
				job, err := anna.client.Instances.Get(t.Context(), c.job)
				r.Must(err)
				if added[0].Target != job.ID || added[0].Workspace != job.Workspace {
					t.Errorf("the record of berth %s doesn't name the job and its workspace: %+v", c.command, added[0])
				}
			}
		}

		root.Await(`carl \S+ stop_instance live denied`, "admin", "audit", "-w", "default")
		root.Berth("admin", "audit", "--verify")
	})
}
