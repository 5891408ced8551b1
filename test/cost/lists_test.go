package cost

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"berth/api"
	"berth/api/apitest"
	"berth/model"
	"berth/state"
)

// listNames follows the cursors of a list, and returns the numbers of the jobs and the totals of the pages.
func (l *lab) listNames(query string) string {
	var parts []string
	for cursor := ""; ; {
		response := l.request("instances?limit=3&" + query + "&cursor=" + cursor)
		page := apitest.Decode[api.Page[model.Instance]](l.T, response, http.StatusOK)
		for _, inst := range page.Items {
			parts = append(parts, strings.TrimPrefix(inst.Name, "job-"))
		}
		parts = append(parts, "of "+response.Header.Get("X-Total-Count"))
		if cursor = page.NextCursor; cursor == "" {
			return strings.Join(parts, " ")
		}
	}
}

func TestSearchFindsAnExactName(t *testing.T) {
	l := newLab(t)
	for range 12 {
		l.runJob(1)
	}
	if got, want := l.listNames("search=job-1&max_ended=2"), "1 12 of 2"; got != want {
		t.Errorf("the search lists %s, want %s", got, want)
	}
}

func TestCutListsHaveWholeGangs(t *testing.T) {
	l := newLab(t)
	l.submit(1)
	gang := l.newJob(1)
	gang.Ranks = []string{"r0", "r1"}
	l.As(model.RoleClusterAdmin, apitest.Admin, gang)
	if got, want := l.listNames("current=true&max_waiting=1"), "2 of 1"; got != want {
		t.Errorf("the newest waiting job is %s, want %s", got, want)
	}
	l.As(model.RoleClusterAdmin, apitest.Admin, &state.StopInstance{ID: gang.ID})
	if got, want := l.listNames("status=STOPPED&max_ended=1"), "2 of 1"; got != want {
		t.Errorf("the newest ended job is %s, want %s", got, want)
	}
}

func TestListsOfPackedJobs(t *testing.T) {
	l := newLab(t)
	first := l.submit(1)
	l.As(model.RoleClusterAdmin, apitest.Admin, &state.StopInstance{ID: l.View().Run(first).Instance})
	for range 3 {
		l.runJob(1)
	}
	for range 4 { // job 5 is starting, the others wait
		l.submit(1)
		l.round()
	}
	for query, want := range map[string]string{
		"":                             "1 2 3 of 8 4 5 6 of 8 7 8 of 8",
		"array=*":                      "1 2 3 of 8 4 5 6 of 8 7 8 of 8",
		"status=STOPPED":               "1 2 3 of 4 4 of 4",
		"status=SUCCEEDED":             "2 3 4 of 3",
		"status=CANCELLED&max_ended=1": "1 of 1",
		"max_ended=1&max_waiting=1":    "4 5 8 of 3",
		"current=true&max_waiting=2":   "5 7 8 of 3",
		"search=b-2&max_ended=1":       "2 of 1",
		"max_waiting=1":                "1 2 3 of 6 4 5 8 of 6",
		"search=7":                     "7 of 1",
		"name=job-3":                   "3 of 1",
		"owner=nobody":                 "of 0",
		"kind=interactive":             "of 0",
	} {
		if got := l.listNames(query); got != want {
			t.Errorf("%q lists %s, want %s", query, got, want)
		}
	}
	got := ""
	for _, c := range apitest.Decode[model.StatusCounts](t, l.request("instance-counts"), http.StatusOK).Items {
		got += fmt.Sprint(c.Count, " ", c.Status, ",")
	}
	if want := "1 CANCELLED,4 PENDING,3 SUCCEEDED,"; got != want {
		t.Errorf("the counts are %s, want %s", got, want)
	}
}
