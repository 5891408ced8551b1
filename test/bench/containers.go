package main

import (
	"os"
	"path/filepath"
	"strings"
)

// countContainers counts what both nodes of a cluster create for a job, from its upload until its results are backed
// up and downloaded.
func countContainers(b *bench) {
	_, nodes := b.startCluster(2, 1)
	server, worker := nodes[0], nodes[1]
	countOnServer := watchContainers(server)
	countOnWorker := watchContainers(worker)

	writeFile(filepath.Join(b.project(), "input"), "hello")
	server.run("run job --upload . --on "+worker.Name+jobFlags+"-- sh -c", "cp input $BERTH_RESULTS/output")
	server.awaitResultsBackup("job")

	results := filepath.Join(b.dir, "results")
	server.run("job results job", results)
	expect("downloaded result", readFile(filepath.Join(results, "output")), "hello")

	count := countOnServer() + countOnWorker()
	expect("containerd reported the job's container", count > 0, true)
	b.record("containers", samples{float64(count)}, samples{1})
}

// watchContainers returns a function that counts the containers created since, in all of containerd's namespaces.
func watchContainers(n node) func() int {
	b := n.b
	events := must(os.CreateTemp(b.dir, "events"))
	defer events.Close()

	cmd := n.ctr("events")
	cmd.Stdout = events
	b.background(cmd)

	// Events arrive in order, so the file is up to date once it has an event that we caused ourselves.
	catchUp := func(marker string) {
		b.await("containerd's events", func() bool {
			b.output(n.ctr("namespaces label", n.namespace(), marker+"=true"))
			return strings.Contains(readFile(events.Name()), marker)
		})
	}

	catchUp("bench-begin")
	return func() int {
		catchUp("bench-end")
		return strings.Count(readFile(events.Name()), " /containers/create ")
	}
}
