package workload

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

func getCommand(a *cli.App) *cobra.Command {
	var showSecrets bool
	c := &cobra.Command{
		Use:   "get NAME",
		Short: "Show the status, URLs and runs of an instance or job",
		Long: `Show the status, URLs, resources, cost and recent runs of an instance or job. If it's
pending, you also see its queue position, expected start and what's blocking it. Pass a
run ID instead of a name to see that run.

Tokens and generated passwords are hidden unless you add --show-secrets. Anyone who has
them can use the instance's published ports.`,
		Example: `  berth get nb
  berth get nb --show-secrets
  berth get train -o wide
  berth get train -o json | jq .latest_run.exit_code`,
	}

	watch := cli.AddWatchFlags(c)
	c.RunE = a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		if err := cli.RejectBoth(c, "watch", "show-secrets"); err != nil {
			return err
		}

		ctx := c.Context()
		ref := args[0]
		inst, err := cl.Instances.Get(ctx, ref)
		if model.CodeOf(err) == model.CodeNotFound && isRunID(ctx, cl, ref) {
			return cli.ShowObject(ctx, a, cl, watch, ref, cli.Runs.Get, runView)
		}
		if err != nil {
			return err
		}

		if watch.Enabled { // show the instance as a table row, as berth ps does
			list := &listFlags{ListOptions: client.ListOptions{Current: true}}
			return cli.ShowObject(ctx, a, cl, watch, ref, cli.Instances.Get, list.instanceView)
		}
		if a.Format == "name" {
			return a.PrintResult(inst, inst.Ref(), "")
		}

		r, err := newInstanceReport(ctx, a, cl, inst, showSecrets)
		if err != nil {
			return err
		}
		return output.PrintObject(a.Printer, r, inst.Name, func(r *instanceReport) []output.Section {
			return instanceDetail(cli.NewNameResolver(ctx, cl), r, a.Format == "wide")
		})
	})

	c.Flags().BoolVar(&showSecrets, "show-secrets", false,
		"show tokens and generated passwords, including those in URLs")
	return c
}

func isRunID(ctx context.Context, cl *client.Client, ref string) bool {
	_, err := cl.Runs.Get(ctx, ref)
	return err == nil
}

// instanceReport is the output of berth get. It combines an instance with its runs, and with the fields of
// model.Explanation and model.InstanceEndpoints that the instance doesn't already have.
type instanceReport struct {
	*model.Instance
	Queue        *model.QueueEntry  `json:"queue,omitempty"`
	Placement    *model.Placement   `json:"placement,omitempty"`
	Idle         string             `json:"idle,omitempty"`
	Network      *model.GangNetwork `json:"network,omitempty"`
	Endpoints    []model.Endpoint   `json:"endpoints,omitempty"`
	ServiceURLs  *model.ServiceInfo `json:"service_urls,omitempty"`
	SecretValues map[string]string  `json:"secret_values,omitempty"` // only with --show-secrets
	Runs         []model.Run        `json:"runs,omitempty"`          // oldest first

	hiddenSecrets     []string // names of the secrets left out without --show-secrets
	certificateAdvice []string // what a service's callers must do if they can't verify berthd's certificate
	forwardAdvice     string   // a suggested port-forward command, if the endpoints can't be reached from here
}

// newInstanceReport fetches the rest of the information that berth get shows for inst. If a part can't be fetched, it
// prints a warning and leaves that part out, so that the status is always available. However, if showSecrets is set
// and the secrets can't be fetched, it returns an error.
func newInstanceReport(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance,
	showSecrets bool) (*instanceReport, error) {
	r := &instanceReport{Instance: inst}
	warn := func(part string, err error) {
		if code := model.CodeOf(err); code != model.CodeDenied && code != model.CodeNotFound {
			a.PrintNote("warning: can't get %s for %s: %s", part, inst.Name, cli.ErrorText(err))
		}
	}

	if err := r.addEndpoints(ctx, cl, showSecrets); err != nil {
		if showSecrets {
			return nil, err
		}
		warn("URLs", err)
	}

	if inst.Status == model.StatusPending || inst.Status == model.StatusRunning {
		why, err := cl.ExplainInstance(ctx, inst.ID)
		if err != nil {
			warn("scheduling details", err)
		} else {
			r.Queue = why.Queue
			r.Placement = why.Placement
			r.Idle = why.Idle
			r.Network = why.Network
		}
	}

	// Fetch the run history, unless this is an array, which can have thousands of runs. The default format only shows
	// the history if there is more than one attempt.
	if inst.JobArray == nil && (inst.Attempts > 1 || a.Format != "table") {
		runs, err := cli.ListAll(ctx, cl.InstanceRuns(inst.ID), client.ListOptions{})
		if err != nil {
			warn("runs", err)
		}
		r.Runs = runs
	}
	return r, ctx.Err()
}

// addEndpoints fetches the ways to reach the instance, along with the names of its secrets or, if showSecrets is set,
// their values.
func (r *instanceReport) addEndpoints(ctx context.Context, cl *client.Client, showSecrets bool) error {
	get := cl.InstanceAddresses
	if showSecrets {
		get = cl.InstanceAccess
	} else if r.JobArray != nil { // an array has no container
		return nil
	}

	access, err := get(ctx, r.ID)
	if err != nil {
		return err
	}

	r.Endpoints = access.Endpoints
	r.forwardAdvice = portForwardAdvice(ctx, cl, access)
	r.ServiceURLs = completeURLs(cl, access.Service)
	r.certificateAdvice = certificateAdvice(cl, r.ServiceURLs)
	if showSecrets {
		r.SecretValues = access.Secrets
	} else {
		r.hiddenSecrets = slices.Sorted(maps.Keys(access.Secrets))
	}
	return nil
}

// startOverSections warns if a restarted job began its training from scratch instead of resuming from a checkpoint.
// For an array, it says in how many tasks that has happened.
func (r *instanceReport) startOverSections(n *cli.NameResolver) []output.Section {
	warning := r.startOverText()
	if array := r.JobArray; array != nil && array.StartedOver > 0 {
		warning = n.About(r.Instance, fmt.Sprintf("training started over in %s (for details: berth job metrics %s)",
			words.Count(array.StartedOver, "task"), r.Name))
	}
	if warning == "" {
		return nil
	}

	return []output.Section{
		{Label: "Warning", Text: warning},
		{Label: "Hint", Text: model.ResumeAdvice},
	}
}

// startOverText describes the progress that the latest attempt lost by starting over, or returns "" if it lost none.
func (r *instanceReport) startOverText() string {
	// Find the latest attempt, not counting one that hasn't run yet.
	latest := 0
	for i := range r.Runs {
		if run := &r.Runs[i]; !run.Times.Running.IsZero() {
			latest = max(latest, run.Attempt)
		}
	}

	for i := range r.Runs { // a gang has several runs per attempt
		if run := &r.Runs[i]; run.Attempt == latest && run.StartedOverAfter != "" {
			return model.DescribeStartOver(run.StartedOverAfter)
		}
	}
	return ""
}

// explanationSections says why a run is pending or idle, and which network a gang uses.
func (r *instanceReport) explanationSections(n *cli.NameResolver) []output.Section {
	sections := slices.Concat(queueSections(n, r.Instance, r.Queue), networkSections(r.Network))
	sections = append(sections, output.Section{Label: "Idle", Text: r.Idle})
	if p := r.Placement; p != nil && (p.Fits || p.Message != r.Message) { // don't repeat the status message
		sections = append(sections, output.Section{Label: "Placement", Text: n.About(r.Instance, placementText(n, p))})
	}
	if r.Borrowed && r.HasParts() { // an array or gang; for other instances, runSections shows the guarantee
		sections = append(sections, output.Section{Label: "Guarantee", Text: borrowedGuarantee})
	}
	return sections
}

// endpointSections lists each way to reach the instance, without duplicates.
func (r *instanceReport) endpointSections(n *cli.NameResolver) []output.Section {
	rows := serviceRows(r.Instance, r.ServiceURLs)
	for _, e := range r.Endpoints {
		if e.WebAppURL != "" {
			rows = append(rows, []string{e.Name, e.WebAppURL})
		}
		if e.Port != 0 || e.WebAppURL == "" { // for a web app with no published port, its URL is enough
			rows = append(rows, []string{e.Name, n.About(r.Instance, endpointText(e))})
		}
	}

	if rows == nil { // a restricted API key may not see the endpoints, but can still see the published ports
		rows = output.Map(r.Access, func(i model.AccessInfo) []string { return []string{i.Name, accessURL(i)} })
	}

	secrets := output.Section{Label: "Secrets", IsVerbatim: true, Rows: variableRows(r.SecretValues)}
	if len(r.hiddenSecrets) > 0 {
		secrets.Text = strings.Join(r.hiddenSecrets, ", ") + " (add --show-secrets to see the values)"
	}

	return []output.Section{
		{Label: "Endpoints", Rows: rows},
		{Label: "Note", Text: n.About(r.Instance, r.forwardAdvice)},
		{Label: "Certificate", IsVerbatim: true, Rows: output.Map(r.certificateAdvice, func(line string) []string {
			return []string{line}
		})},
		secrets,
	}
}

// recentRuns is the number of runs that berth get shows without -o wide.
const recentRuns = 5

// historySections lists the most recent runs. If wide is set, it lists all runs and includes their IDs.
func (r *instanceReport) historySections(n *cli.NameResolver, wide bool) []output.Section {
	shown := r.Runs
	if len(shown) == 0 {
		return nil
	}

	label := "Runs"
	if !wide && len(shown) > recentRuns {
		label = fmt.Sprintf("Runs (last %d of %d; -o wide shows all)", recentRuns, len(shown))
		shown = shown[len(shown)-recentRuns:]
	}

	rows := [][]string{{"ATTEMPT", "PHASE", "REASON", "NODE", "EXIT", "COST", "AGE"}}
	if r.IsGang() {
		rows[0] = append(rows[0], "NAME")
	}
	if wide {
		rows[0] = append(rows[0], "ID")
	}

	for i := range shown {
		run := &shown[i]
		row := []string{
			strconv.Itoa(run.Attempt), string(run.Phase), words.Reason(run.Reason), n.Node(run.Node),
			exitText(run.Summary()), costText(run), output.Age(run.Times.Created),
		}
		if r.IsGang() {
			row = append(row, n.Instance(run.Instance))
		}
		if wide {
			row = append(row, run.ID)
		}
		rows = append(rows, row)
	}
	return []output.Section{{Label: label, Rows: rows}}
}
