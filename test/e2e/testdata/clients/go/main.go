package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"

	"example/berth"
)

func main() {
	client, _ := berth.NewClientWithResponses(os.Getenv("BERTH_URL"), berth.WithRequestEditorFn(func(_ context.Context, r *http.Request) error {
		r.Header.Set("Authorization", "Bearer "+os.Getenv("BERTH_TOKEN"))
		return nil
	}))
	created, err := client.CreateInstanceWithResponse(context.Background(), nil, berth.CreateInstanceRequest{
		Name: "first", Template: berth.TemplateChoice{Name: os.Args[1]}, Resources: &berth.ResourceRequest{GpuCount: new(int64(1))},
	})
	if err != nil {
		log.Fatal(err)
	} else if problem := created.ApplicationproblemJSONDefault; problem != nil {
		log.Fatal(problem.Code, ": ", problem.Detail)
	}
	fmt.Println(created.JSON201.Name, created.JSON201.Desired == berth.DesiredRunning, created.JSON201.Resources.GpuCount)
}
