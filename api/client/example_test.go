package client_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"berth/api/client"
	"berth/model"
)

// This example submits a job that needs one GPU, waits for it to finish, and prints its logs.
func Example() {
	socket, stop := startTestDaemon() // on a real node, use client.DefaultSocket
	defer stop()

	// To connect from another machine, set Addr and Token instead.
	c, err := client.New(client.Options{Socket: socket})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()

	// A job is an instance that runs to completion.
	job, err := c.Instances.Create(ctx, model.CreateInstanceRequest{
		Name: "train",
		Template: model.TemplateChoice{
			Name:      "job",
			Variables: map[string]string{"image": "demo:latest", "command": "python train.py"},
		},
		Resources: model.ResourceRequest{GPUCount: new(1)},
	})
	if err != nil {
		log.Fatal(err)
	}

	job, err = c.Wait(ctx, job.ID, "stopped", 5*time.Minute, nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(job.Name, job.LatestRun.Phase)

	if err := c.Logs(ctx, job.ID, client.LogOptions{}, os.Stdout); err != nil {
		log.Fatal(err)
	}
	// Output:
	// train succeeded
	// epoch 1: loss 0.42
}

// To handle a specific error, check its code. Messages can change between releases.
func Example_errors() {
	socket, stop := startTestDaemon() // on a real node, use client.DefaultSocket
	defer stop()

	c, err := client.New(client.Options{Socket: socket})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	_, err = c.StopInstance(context.Background(), "notebook")
	if model.CodeOf(err) == model.CodeNotFound {
		fmt.Println("nothing to stop")
	} else if err != nil {
		log.Fatal(err)
	}
	// Output: nothing to stop
}
