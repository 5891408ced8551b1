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
		anna.Berth("image", "rm", "env")
		runOn(bob, worker, "of-bob", "anna.berth/env")
		wantRefusal(t, bob, "only its owner", "image", "rm", "anna.berth/env")
		wantImages("anna.berth/env:", 2)
		anna.Berth("image", "rm", "anna.berth/env")
		wantImages("env:latest", 0)
		wantRefusal(t, bob, "can't pull image", "image", "save", "of-bob", "env")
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
