package simrack

import (
	"testing"

	"berth/test/support/tier"
)

func TestResultsOfDeletedJobs(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: trainers}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "touch train.py")
		runAndDelete := func() {
			anna.want("run job"+runTrainer+"small", "")
			anna.Await("results backed up", "get", "job")
			anna.do("rm job --yes --wait")
		}

		// Only the backup is left, which goes sooner than the volume would have.
		runAndDelete()
		anna.do("volume rm job --yes")
		settle()
		anna.want("job results job", `Results are kept until 2000-01-08 `)

		runAndDelete()
		anna.do("volume prune --yes")
		settle()
		anna.want("job results job", `exit code.*2 deleted instances were named job.*by ID`)
	})
}

// Using a volume that somebody has kept must not expose it to pruning.
func TestKeptVolumeStaysKeptAfterUse(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "true")
		const small = " --image " + Image + " --storage 16MiB"
		for name, keep := range map[string]string{"forever": "", "awhile": " --for 100d"} {
			anna.do("up " + name + small)
			anna.do("rm " + name + " --yes --wait")
			anna.do("keep " + name + keep)
		}

		anna.do("run job --volume forever" + small + " -- sleep 1")
		anna.do("job prune --yes")
		anna.do("up box --volume awhile" + small)
		anna.do("up box" + small)
		anna.do("rm box --yes --wait")
		settle()
		anna.want("volume prune --yes", "No volumes to prune")

		// A storage policy that the user asks for replaces the old one.
		anna.do("up again --volume box --storage-policy retain:7" + small)
		anna.do("rm again --yes --wait")
		anna.want("volume prune --yes", "Deleting 1 volume")
	})
}
