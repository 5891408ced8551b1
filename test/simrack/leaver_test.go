package simrack

import (
	"strings"
	"testing"
	"time"

	"berth/test/support/tier"
)

// A member can't give a colleague a service that takes over his requests, or anything else.
func TestMemberCannotTransfer(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		eve, bob := root.AddMember("eve"), root.AddMember("bob")
		eve.do("up llm --serve 8000 --no-start --image " + Image)
		submit(eve, "job", "--storage-policy=retain", "--", "sleep", "1")
		eve.do("wait job")

		const refusal = "only workspace owners and admins"
		eve.wantRefusals("transfer llm --to bob", refusal, "transfer job --to bob --allow-secrets", refusal)
		eve.do("rm job --yes --wait")
		eve.wantRefusals("transfer job --to bob", refusal)

		// Anybody is the owner of a workspace that she creates, and can add bob without asking him.
		root.do("admin cluster set --workspace-creation anyone")
		eve.do("workspace create trap")
		eve.do("member add bob -w trap")
		eve.do("up junk -w trap --no-start --image " + Image)
		eve.wantRefusals("transfer junk --to bob -w trap", "bob hasn't used workspace trap")
		if list := bob.do("ps -a -A --mine -o name"); list != "" {
			t.Errorf("bob owns %s", list)
		}

		bob.do("up own -w trap --no-start --image " + Image)
		eve.do("transfer junk --to bob -w trap")
	})
}

// saveImage saves an image with a new digest, on any schedulable node.
func saveImage(u *User, name string) {
	u.rack.t.Helper()
	submit(u, "build", "--", "sleep", "1")
	u.do("wait build")
	u.do("image save build " + name)
	u.do("rm build --yes --wait")
}

// The new owner runs the leaver's image on any node, without her copy, and his own image of the same name is untouched.
func TestLeaversWorkMovesWithItsImage(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root, worker := r.Hosts[0], r.Hosts[1]
		anna, bob := root.AddMember("anna"), root.AddMember("bob")
		cordon(root, worker)
		saveImage(bob, "env")
		submit(bob, "own", "--image=env", "--", "sleep", "1")
		ofBob, _ := bob.AwaitRunning("own", 1)

		saveImage(anna, "env")
		anna.do("up nb --image env --storage 16MiB")
		first, _ := anna.AwaitRunning("nb", 1)
		saveImage(anna, "env") // nb keeps the version that this one replaces
		submit(anna, "sweep", "--image=env", "--array=0-1", "--", "sleep", "600")
		second, _ := anna.AwaitRunning("sweep_0", 1)
		anna.do("up old --image env --storage 16MiB")
		volume := instanceNamed(anna, "old").Volume
		anna.do("rm old --yes --wait")
		root.do("member rm anna")
		settle()

		root.do("transfer " + volume + " nb sweep --to bob")
		time.Sleep(2 * time.Minute) // the file containers of the scan end
		root.do("image rm env --owner former:anna")

		bob.do("start nb --pull --wait")
		wantDigest(t, bob, "nb", first.Spec.ImageDigest)

		uncordon(root, worker)
		cordon(root, root)
		bob.do("run -d again --like sweep")
		bob.AwaitRunning("again_0", 1)
		wantDigest(t, bob, "again_0", second.Spec.ImageDigest)

		submit(bob, "own2", "--image=env", "--", "sleep", "1")
		wantDigest(t, bob, "own2", ofBob.Spec.ImageDigest)
	})
}

func TestLeaversImageComesFromItsBackup(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		anna, bob := root.AddMember("anna"), root.AddMember("bob")
		cordon(root, root)
		saveImage(anna, "env")
		uncordon(root, root)
		anna.do("up nb --image env --no-start")
		settle()
		root.do("member rm anna")
		awaitDeath(r, r.Hosts[1])

		root.do("transfer nb --to bob")
		bob.do("start nb --wait")
	})
}

func TestOlderBackupsStayWithThePreviousOwner(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.do("admin cluster set --trust-worker-volumes")
		newNotebook(root.User, "first").do("rm first --yes --wait") // creates the template
		anna, bob := root.AddMember("anna"), root.AddMember("bob")
		anna.do("up nb --template lab --gpus 1 --storage 16MiB")
		n := adoptNotebook(anna, "nb")
		n.backUp()
		older, olderSum := anna.do("volume backups nb -o name"), n.sum
		n.work()
		n.stop()

		root.do("transfer anna/nb --to bob")
		bob.do("set nb --name mine")
		bob.do("volume backup mine")
		settle()
		if list := bob.do("volume backups mine -o name"); strings.Contains(list, older) {
			t.Errorf("bob sees anna's backup: %s", list)
		}
		bob.wantRefusals("volume backups anna/nb", "", "up thief --template lab --volume "+older, "not found")

		bob.do("rm mine --yes --wait")
		if list := anna.do("volume backups nb -o name"); list != older {
			t.Fatalf("anna has the backups %q, want %s", list, older)
		}
		wantResponse(t, anna.do("ls nb@latest:/data"), "model")
		anna.do("up back --template lab --gpus 1 --volume nb@latest")
		(&notebook{User: anna, name: "back", sum: olderSum}).work()

		root.do("member rm anna")
		if list := root.do("volume backups former:anna/nb -o name"); list != older {
			t.Errorf("after her removal, an admin finds the backups %q, want %s", list, older)
		}
	})
}

// The backup from before --delete-logins has the logins, even though the notebook hasn't run since.
func TestBackupWithLoginsStaysWithThePreviousOwner(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		newNotebook(root.User, "first").do("rm first --yes --wait") // creates the template
		anna, bob := root.AddMember("anna"), root.AddMember("bob")
		anna.do("up nb --template lab --gpus 1 --storage 16MiB")
		n := adoptNotebook(anna, "nb")
		n.stop()
		settle()
		n.backUp()
		before := strings.Fields(anna.do("volume backups nb -o name"))

		root.do("transfer anna/nb --to bob --delete-logins")
		after := strings.Fields(bob.do("volume backups nb -o name"))
		if len(after) != 1 || strings.Contains(strings.Join(before, " "), after[0]) {
			t.Errorf("bob has the backups %q, want one that's newer than %q", after, before)
		}
	})
}

// Users from an identity provider are often named by their email address, whose @ doesn't select a backup.
func TestAdminReadsFilesOfAUserWithAnEmailAddress(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.do("admin cluster set --trust-worker-volumes")
		newNotebook(root.User, "first").do("rm first --yes --wait") // creates the template
		anna := root.AddMember("anna@lab.org")
		anna.do("up nb --template lab --gpus 1 --storage 16MiB")
		adoptNotebook(anna, "nb").backUp()

		wantResponse(t, root.do("ls anna@lab.org/nb:/data"), "model")
		wantResponse(t, root.do("ls anna@lab.org/nb@latest:/data"), "model")

		root.do("stop anna@lab.org/nb --wait")
		root.do("volume restore anna@lab.org/nb@latest --yes")
	})
}
