package boltz

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"berth/api"
	"berth/model"
)

// Usage is the usage during one time window.
type Usage struct {
	Start     time.Time `json:"start_time"`
	End       time.Time `json:"end_time"`
	Quantity  int64     `json:"quantity" doc:"total run time in seconds, rounded up"`
	Runs      int64     `json:"num_requests" doc:"number of runs"`
	Workspace string    `json:"workspace_id,omitempty" doc:"workspace ID; only present when grouped by workspace_id"`

	ms int64 // sum of the run times, in milliseconds
}

type usageInput struct {
	StartingAt   string   `query:"starting_at" required:"true" format:"date-time"`
	EndingAt     string   `query:"ending_at" required:"true" format:"date-time"`
	Window       string   `query:"window_size" required:"true" enum:"HOUR,DAY" doc:"bucket size: HOUR (up to 31 days, limited by run retention) or DAY (up to 365 days)"`
	GroupBy      []string `query:"group_by[],explode" enum:"workspace_id,application" doc:"fields to group by; berth doesn't track usage by application"`
	Workspaces   []string `query:"workspace_ids[],explode" doc:"filter by workspace IDs"`
	Applications []string `query:"applications[],explode" enum:"structure_and_binding,small_molecule_design,small_molecule_library_screen,protein_design,protein_redesign,protein_library_screen,adme" doc:"filter by application; never matches, since berth doesn't track usage by application"`
	Limit        int      `query:"limit" minimum:"1" maximum:"1000" default:"100"`
	Page         string   `query:"page" doc:"next_page from the previous response"`
}

type usageResponse struct {
	Body struct {
		Data     []*Usage `json:"data"`
		NextPage *string  `json:"next_page" doc:"token for the next page; null on the last page"`
		HasMore  bool     `json:"has_more"`
	}
}

// window is a size of time window (an hour or a day) over which usage is summed. Windows start on the hour, or at
// midnight UTC.
type window struct {
	dimension string // what to group by in model.UsageQuery
	size      time.Duration
	maxDays   int // the longest range that a request can cover
}

// windows is keyed by the window_size parameter.
var windows = map[string]window{
	"HOUR": {dimension: "hour", size: time.Hour, maxDays: 31},
	"DAY":  {dimension: "day", size: 24 * time.Hour, maxDays: 365},
}

// timeRange is the time from start up to, but not including, end.
type timeRange struct{ start, end time.Time }

// timeRange parses and validates the requested range.
func (in *usageInput) timeRange() (r timeRange, err error) {
	r.start, err = time.Parse(time.RFC3339, in.StartingAt)
	if err != nil || r.start.Unix() < 0 {
		return r, model.InvalidField("starting_at",
			"invalid timestamp %.40q (must be 1970 or later and include a time zone, e.g. 2026-04-08T18:56:46Z)",
			in.StartingAt)
	}

	r.end, err = time.Parse(time.RFC3339, in.EndingAt)
	if err != nil || !r.end.After(r.start) {
		return r, model.InvalidField("ending_at",
			"invalid timestamp %.40q (must be after starting_at and include a time zone, e.g. 2026-04-08T18:56:46Z)",
			in.EndingAt)
	}

	days := windows[in.Window].maxDays
	if r.end.Sub(r.start) > time.Duration(days)*24*time.Hour {
		return r, model.InvalidField("ending_at",
			"must be within %d days of starting_at for window_size %s", days, in.Window)
	}
	return r, nil
}

// validatePage checks the page token, which has the form START/WORKSPACE_ID and identifies the previous page's last
// item.
func (in *usageInput) validatePage() error {
	if in.Page == "" {
		return nil
	}

	start, _, _ := strings.Cut(in.Page, "/")
	if _, err := time.Parse(time.RFC3339, start); err != nil {
		return model.InvalidField("page", "invalid page token %.40q", in.Page)
	}
	return nil
}

func listUsage(_ context.Context, v *api.View, in *usageInput) (*usageResponse, error) {
	during, err := in.timeRange()
	if err != nil {
		return nil, err
	}
	if err := in.validatePage(); err != nil {
		return nil, err
	}

	// berth doesn't track usage by application, so that filter matches nothing.
	sums := map[string]*Usage{}
	if len(in.Applications) == 0 {
		sums, err = in.sum(v, during)
		if err != nil {
			return nil, err
		}
	}

	// Return the sums whose keys sort after the page token.
	out := &usageResponse{}
	out.Body.Data = []*Usage{}
	lastKey := ""
	for _, key := range slices.Sorted(maps.Keys(sums)) {
		if key <= in.Page {
			continue
		}

		if len(out.Body.Data) == in.Limit {
			out.Body.HasMore = true
			out.Body.NextPage = &lastKey
			break
		}

		out.Body.Data = append(out.Body.Data, sums[key])
		lastKey = key
	}
	return out, nil
}

// sum totals the usage per window and, if requested, per workspace. The map keys have the form START/WORKSPACE_ID,
// with an empty ID if the usage isn't grouped by workspace. listUsage sorts by these keys and uses them as page
// cursors.
func (in *usageInput) sum(v *api.View, during timeRange) (map[string]*Usage, error) {
	ids, err := in.workspaceIDs(v)
	if err != nil {
		return nil, err
	}

	win := windows[in.Window]
	sums := map[string]*Usage{}
	for _, id := range ids {
		q := model.UsageQuery{
			Workspace: id,
			Since:     model.DayOf(during.start),
			Until:     model.DayOf(during.end.Add(-time.Nanosecond)), // Until is inclusive
			By:        []string{win.dimension, "workspace"},
		}

		for _, row := range v.LiveCosts().Usage(q) {
			// A row has either an hour or a day, depending on the window size.
			u := Usage{Start: row.Hour}
			if row.Day != nil {
				u.Start = row.Day.Start()
			}
			u.End = u.Start.Add(win.size)

			overlaps := u.End.After(during.start) && u.Start.Before(during.end)
			if !overlaps {
				continue
			}

			if slices.Contains(in.GroupBy, "workspace_id") {
				u.Workspace = row.Workspace
			}

			key := u.Start.Format(time.RFC3339) + "/" + u.Workspace
			if sums[key] == nil {
				sums[key] = &u
			}
			sums[key].add(&row)
		}
	}
	return sums, nil
}

func (u *Usage) add(row *model.UsageRow) {
	u.ms += row.MS
	u.Runs += row.Runs
	u.Quantity = (u.ms + 999) / 1000 // seconds, rounded up
}

// workspaceIDs returns the IDs of the requested workspaces that the caller can see. For a cluster admin who doesn't
// filter by workspace, it returns a single empty ID, which selects all workspaces, including deleted ones.
func (in *usageInput) workspaceIDs(v *api.View) (ids []string, err error) {
	if len(in.Workspaces) == 0 {
		// v.Chosen is set if the URL limits the request to one workspace.
		if v.IsClusterAdmin() && v.Chosen == "" {
			return []string{""}, nil
		}
		for w := range v.VisibleWorkspaces() {
			ids = append(ids, w.ID)
		}
		return ids, nil
	}

	for _, text := range in.Workspaces {
		id, err := parseID("workspace_ids[]", text)
		if err != nil {
			return nil, err
		}
		if id != "" && v.CanSee(id) && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids, nil
}
