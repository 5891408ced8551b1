package simrack

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

const (
	forOtherUsers = "share faces is limited to other users"
	closedByShare = "it mounts share faces, which is limited to other users"
)

// faces returns a share that's limited to the given users.
func faces(users ...string) model.Share {
	return model.Share{Name: "faces", Path: "/srv/faces", ReadOnly: true, IsLimited: true, Users: users}
}

// withFaces is the end of a command line that starts a long job with the share.
const withFaces = " --image " + Image + " --share faces -- sleep 3600"

func wantNoText(t *testing.T, text, unwanted string) {
	t.Helper()
	if strings.Contains(text, unwanted) {
		t.Errorf("want no %q in:\n%s", unwanted, text)
	}
}

// mountsOfFaces counts the containers that have ever had the share on a host.
func mountsOfFaces(h *Host) (count int) {
	for _, spec := range h.Containers.Started() {
		count += strings.Count(fmt.Sprint(spec.Mounts), "/srv/faces")
	}
	return count
}

// No kind of work gets a share for somebody who isn't listed.
func TestShareIsLimitedToUsers(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		anna := root.AddMember("anna")
		bob := root.AddMember("bob")
		root.SetShares(faces("anna"))

		root.putFile("lab.json", `{"name":"lab","kind":"job","image":"`+Image+`","shares":["faces"]}`)
		root.do("template create -f lab.json")
		bob.wantRefusals(
			"run -d job"+withFaces, forOtherUsers,
			"run -d array --array 0-1"+withFaces, forOtherUsers,
			"run -d gang --gang 2"+withFaces, forOtherUsers,
			"up dev"+withFaces, forOtherUsers,
			"up api --serve 8000"+withFaces, forOtherUsers,
			"run -d templated -t lab -- sleep 1", forOtherUsers)
		root.wantRefusals("run -d job"+withFaces, forOtherUsers)

		wantNoText(t, bob.do("share ls"), "faces")
		wantResponse(t, anna.do("share ls"), "faces .* read-only")
		wantNoText(t, anna.do("share ls -o json"), `"users"`)
		wantResponse(t, root.do("share ls -o wide"), "faces .* other users .* anna")

		// A service account doesn't inherit its creator's shares.
		root.do("member set anna --role admin")
		key, err := anna.client.CreateKey(t.Context(),
			model.CreateKeyRequest{Kind: model.KeyWorkspace, Workspace: "default", Service: true})
		r.Must(err)
		root.newUser(apiPort, key.Secret).wantRefusals("run -d job"+withFaces, forOtherUsers)

		// Neither does a container that doesn't have the share itself.
		upWithAPI(anna, "plain").wantRefusals("run --share faces -- true", "limited to the submitting instance's access")

		// The owner counts, and not the listed admin who starts the instance.
		root.SetShares(faces("anna", "bob"))
		bob.do("up old" + withFaces)
		bob.do("stop old --wait")
		root.SetShares(faces("anna"))
		anna.do("start bob/old")
		bob.Await(forOtherUsers, "get", "old")

		if count := mountsOfFaces(root); count != 1 {
			t.Errorf("%d containers had the share, want only bob's first", count)
		}
		upWithAPI(anna, "dev", "--share", "faces").do("run child -- sleep 1")
		if count := mountsOfFaces(root); count != 3 {
			t.Errorf("%d containers had the share, want anna's instance and its job too", count)
		}
	})
}

// A workspace admin who isn't listed can stop an instance with the share, but can't get into it.
func TestLimitedShareKeepsTeammatesOut(t *testing.T) {
	tier.Invariant(t)
	withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
		root := m.Hosts[0]
		anna := root.AddMember("anna")
		carl := root.AddMember("carl")
		eve := root.AddMember("eve")
		root.do("member set eve --role admin")
		root.SetShares(faces("anna", "carl"))

		out := upService(anna, "api", "--share", "faces", "--access", "web=members")
		wantResponse(t, out, "only the users of share faces can connect to api")
		wantResponse(t, carl.ask("api", ""), "^200")
		wantResponse(t, eve.ask("api", ""), "^404")

		anna.do("up dev" + withFaces)
		eve.wantRefusals(
			"exec anna/dev -- true", closedByShare,
			"cp anna/dev:/shares/faces/1.jpg -", closedByShare,
			"ssh-proxy anna/dev.berth", closedByShare,
			"image save anna/dev copy", closedByShare,
			"logs anna/dev", closedByShare, // it may have Jupyter's token
			"set anna/dev -e BASH_ENV=/tmp/x", closedByShare)
		root.do("logs anna/dev")

		dev, err := anna.client.Instances.Get(t.Context(), "dev")
		m.Must(err)
		path := "/berth/v1/instances/" + dev.ID
		wantResponse(t, eve.call("GET "+path+"/forward?port=22", "", "Upgrade", "websocket"), closedByShare)
		wantResponse(t, eve.call("GET "+path+"/access", ""), closedByShare)

		eve.do("stop anna/dev --wait")
		eve.wantRefusals("transfer anna/dev --to eve", closedByShare)
		wantResponse(t, eve.call("POST "+path+"/restore", `{}`, "Content-Type", "application/json"), closedByShare)

		// Nor can she have her own code run by somebody who is listed.
		root.SetShares(faces("anna", "eve"))
		eve.do("up bait" + withFaces)
		eve.do("stop bait --wait")
		root.SetShares(faces("anna"))
		eve.wantRefusals("transfer bait --to anna", closedByShare)

		// A cluster admin can transfer the instance, but not the share.
		wantResponse(t, root.do("transfer anna/dev --to eve"), "weren't transferred.* share faces")
		before := mountsOfFaces(root)
		eve.do("start dev")
		eve.AwaitRunning("dev", 1)
		if mountsOfFaces(root) != before {
			t.Error("the transferred instance has the share")
		}
	})
}

// Each node's own list counts. A worker can shorten its list at once, but needs an admin to extend it.
func TestNodesListTheirOwnUsers(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		worker := r.Hosts[1]
		anna := root.AddMember("anna")
		bob := root.AddMember("bob")
		root.do("admin cluster set --auto-accept never")
		root.SetShares(faces("anna"))
		worker.SetShares(faces("carl"))
		root.do("admin node accept --yes " + worker.Name)

		worker.SetShares(faces("carl", "bob"))
		bob.do("run -d train" + withFaces)
		bob.Await("needs admin approval", "get", "train")
		wantResponse(t, root.do("admin node get "+worker.Name), "share faces for user bob")
		root.do("admin node accept --yes " + worker.Name)
		if _, host := bob.AwaitRunning("train", 1); host != worker {
			t.Errorf("bob's job runs on %s", host.Name)
		}

		// Dropping the limit altogether needs approval too.
		worker.SetShares(model.Share{Name: "faces", Path: "/srv/faces"})
		anna.do("run -d early --on " + worker.Name + withFaces)
		anna.Await("needs admin approval", "get", "early")
		bob.AwaitRunning("train", 1)

		// Bob's running job is stopped, and his queued one never starts. Anna's goes on.
		anna.do("run -d other --on " + root.Name + withFaces)
		anna.AwaitRunning("other", 1)
		root.do("admin node cordon " + worker.Name)
		bob.do("run -d queued" + withFaces)
		worker.SetShares(faces("carl"))
		root.do("admin node uncordon " + worker.Name)
		bob.Await("bob can no longer use share faces on node "+worker.Name, "get", "train")
		bob.Await(forOtherUsers, "get", "queued")
		time.Sleep(time.Minute)
		if running := worker.Containers.Running(); len(running) > 0 || mountsOfFaces(worker) != 1 {
			t.Errorf("%d containers had the share, and %v still run", mountsOfFaces(worker), running)
		}
		anna.AwaitRunning("other", 1)

		root.SetShares()
		anna.Await("anna can no longer use share faces", "get", "other")
	})
}

// A new user doesn't inherit the shares of a removed one with the same name.
func TestReusedNameGetsNoShare(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		second := r.Hosts[1]
		root.do("admin cluster set --auto-accept always")
		root.AddMember("anna")
		root.SetShares(faces("anna", "bbo"))
		second.SetShares(faces("anna"))
		root.Await("share faces on node host-1 lists users who don't exist: bbo", "status")

		wantResponse(t, root.do("admin user rm anna"), "Remove anna from the users of these shares.* faces on host-1")
		root.Await("share faces on node host-2 lists removed users: anna", "status")
		root.Berth("admin", "user", "reinstate", "anna")
		anna := root.AddMember("anna")
		anna.wantRefusals("run -d train"+withFaces, forOtherUsers)
		wantNoText(t, anna.do("share ls"), "faces")

		// One node that still has the old list is enough to keep the name from counting.
		root.SetShares(faces())
		root.SetShares(faces("anna"))
		anna.wantRefusals("run -d train"+withFaces, forOtherUsers)

		root.SetShares(faces())
		second.SetShares(faces())
		root.SetShares(faces("anna"))
		anna.do("run -d train" + withFaces)
		anna.AwaitRunning("train", 1)
		wantNoText(t, root.do("status"), "share faces")
	})
}
