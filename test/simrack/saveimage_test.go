package simrack

import (
	"strings"
	"sync"
	"testing"
	"time"
)

// A member saves a job that has ended on a worker, uses the image on another host, and gives it to a colleague.
func TestSavedImageReachesHostsAndColleagues(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		server, worker := r.Hosts[0], r.Hosts[1]
		anna, bob := server.AddMember("anna"), server.AddMember("bob")
		runOn := func(u *User, host *Host, job, image string) {
			t.Helper()
			u.Berth("run", "-d", job, "--image", image, "--on", host.Name, "--", "sleep", "1")
			u.Berth("wait", job)
		}
		wantImages := func(name string, want int) {
			t.Helper()
			if list := anna.Berth("image", "ls"); strings.Count(list, name) != want {
				t.Errorf("want %d images %s:\n%s", want, name, list)
			}
		}
		runOn(anna, worker, "setup", Image)
		wantRefusal(t, bob, "belongs to anna", "image", "save", "anna/setup", "env")
		anna.Berth("image", "save", "setup", "env")
		anna.Berth("rm", "setup", "--yes")
		runOn(anna, server, "second", "env")
		wantImages("library/env:", 2)
		anna.Berth("image", "save", "second", "env")
		if list := anna.Berth("image", "ls", "--node", worker.Name); strings.Contains(list, "env") {
			t.Errorf("the worker keeps the old image:\n%s", list)
		}

		wantRefusal(t, bob, "env", "run", "-d", "early", "--image", "env", "--", "sleep", "1")
		wantRefusal(t, bob, "you don't own an image named", "image", "publish", "env")
		anna.Berth("image", "publish", "env")
		wantRefusal(t, bob, "env", "run", "-d", "early", "--image", "env", "--", "sleep", "1")
		time.Sleep(time.Minute) // the file container of the save ends
		runOn(bob, worker, "of-bob", "anna.berth/env")
		wantRefusal(t, bob, "only its owner", "image", "rm", "anna.berth/env")
		wantImages("anna.berth/env:", 2)
		anna.Berth("image", "rm", "env") // the published copy goes with it
		wantImages("env:latest", 0)
		wantRefusal(t, bob, "can't pull image", "image", "save", "of-bob", "env")
	})
}

// Old versions of a published image get their replaced names on every node, and stay until colleagues are done with them.
func TestPublishedImageOutlivesItsName(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		server, worker := r.Hosts[0], r.Hosts[1]
		anna := server.AddMember("anna")
		bob := server.AddMember("bob")

		for _, host := range r.Hosts {
			anna.Berth("up", "src", "--image", Image, "--on", host.Name)
			anna.Berth("image", "save", "src", "env")
			anna.Berth("image", "publish", "env")
			anna.Berth("rm", "src", "--yes")
			bob.Berth("up", "on-"+host.Name, "--image", "anna.berth/env", "--on", host.Name)
		}
		if list := anna.Berth("image", "ls", "--node", server.Name); strings.Contains(list, "anna.berth/env:latest") {
			t.Errorf("the first version still has the current name:\n%s", list)
		}

		anna.Berth("image", "rm", "anna.berth/env")
		time.Sleep(time.Hour)
		if list := anna.Berth("image", "ls"); strings.Count(list, "anna.berth/env:berth-replaced-") != 2 {
			t.Errorf("want two old versions:\n%s", list)
		}
		bob.Berth("restart", "on-"+server.Name, "--wait")
		bob.Berth("restart", "on-"+worker.Name, "--wait")

		bob.Berth("rm", "on-"+server.Name, "on-"+worker.Name, "--yes")
		time.Sleep(time.Hour)
		if list := anna.Berth("image", "ls"); strings.Contains(list, "anna.berth/env") {
			t.Errorf("old versions are left:\n%s", list)
		}
	})
}

// The start of an instance doesn't wait for its save.
func TestStartEndsSave(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		host.Berth("up", "dev", "--image", Image)
		host.Berth("stop", "dev", "--wait")
		defer host.Containers.Block("Save")()
		var saving sync.WaitGroup
		defer saving.Wait()
		saving.Go(func() { wantRefusal(t, host.User, "was started or deleted", "image", "save", "dev", "env") })
		time.Sleep(time.Minute)
		host.Berth("start", "dev", "--wait")
	})
}
