package admin

import (
	"context"
	"fmt"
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

// AuditCommand returns the "berth admin audit" command.
func AuditCommand(a *cli.App) *cobra.Command {
	var o client.ListOptions
	var last int
	var verify bool
	var file string
	c := &cobra.Command{
		Use:   "audit",
		Short: "Show who changed what, and which requests were denied",
		Long: `Show the latest audit records, oldest first. Every change that a user requests is
recorded, including denied requests. CHANGES shows the old and the requested value of each setting.

Records form a hash chain. Use --verify to detect modified, missing or inserted records.
Add --file to also verify the records exported by history.audit_export.`,
		Example: `  berth admin audit --actor anna
  berth admin audit --action delete_instance --last 0
  berth admin audit --verify --file /var/lib/berth/audit.jsonl`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if verify {
				for _, filter := range []string{"last", "actor", "action", "object", "workspace"} {
					if err := cli.RejectBoth(c, "verify", filter); err != nil {
						return err
					}
				}
				return verifyAudit(c.Context(), a, cl, file)
			}
			if file != "" {
				return cli.Usagef("--file requires --verify")
			}

			// A default workspace doesn't limit the log, or it would hide the cluster's own records unasked.
			var workspaceID string
			if flag := c.Flag("workspace"); flag.Changed {
				w, err := cl.Workspaces.Get(c.Context(), flag.Value.String())
				if err != nil {
					return err
				}
				workspaceID = w.ID
			}

			records, err := latestAudit(c.Context(), cl, o, workspaceID, withOneMore(last))
			if err != nil {
				return err
			}
			return printLatest(a, c, auditView(cli.NewNameResolver(c.Context(), cl)), records, last)
		}),
	}
	c.Flags().IntVarP(&last, "last", "n", 50, "number of records to show (0 for all)")
	c.Flags().StringVar(&o.Actor, "actor", "", "filter by user")
	c.Flags().StringVar(&o.Action, "action", "", "filter by action, e.g. delete_instance")
	c.Flags().StringVar(&o.Object, "object", "", "filter by object ID")
	c.Flags().BoolVar(&verify, "verify", false, "check the audit log for tampering")
	c.Flags().StringVar(&file, "file", "", "also verify this file of exported records (history.audit_export)")
	return c
}

// latestAudit returns the most recent audit records, oldest first. It returns at most last records, or all of them if
// last is 0. Unless workspaceID is empty, it only returns that workspace's records.
func latestAudit(
	ctx context.Context, cl *client.Client, o client.ListOptions, workspaceID string, last int,
) ([]model.AuditRecord, error) {
	var records []model.AuditRecord
	o.Limit = cli.PageSize
	if last > 0 && workspaceID == "" {
		o.Limit = min(last, o.Limit)
	}

	for r, err := range client.All(ctx, cl.Audit, o) {
		if err != nil {
			return nil, err
		}
		if workspaceID != "" && r.Workspace != workspaceID {
			continue
		}

		records = append(records, r)
		if len(records) == last {
			break
		}
	}

	slices.Reverse(records) // the API lists the newest record first
	return records, nil
}

func auditView(n *cli.NameResolver) output.View[model.AuditRecord] {
	return output.View[model.AuditRecord]{
		Columns: []output.Column[model.AuditRecord]{
			{Title: "SEQ", Cell: func(r *model.AuditRecord) string { return strconv.FormatUint(r.Number, 10) }},
			{Title: "TIME", Wide: true, Cell: func(r *model.AuditRecord) string { return words.ExactTime(r.At) }},
			{Title: "AGE", Cell: func(r *model.AuditRecord) string { return output.Age(r.At) }},
			{Title: "ACTOR", IsVerbatim: true, Cell: func(r *model.AuditRecord) string { return r.Actor }},
			{Title: "KEY", Cell: func(r *model.AuditRecord) string { return r.Key }},
			{Title: "INSTANCE", IsRare: true, Cell: func(r *model.AuditRecord) string { return n.Object(r.Instance) }},
			{Title: "ACTION", Cell: func(r *model.AuditRecord) string { return r.Action }},
			{Title: "TARGET", Cell: func(r *model.AuditRecord) string { return n.Object(r.Target) }},
			{Title: "RESULT", Cell: auditResult},
			{Title: "CHANGES", IsVerbatim: true, IsRare: true, Cell: auditChanges},
			{
				Title: "WORKSPACE",
				Wide:  true,
				Cell:  func(r *model.AuditRecord) string { return n.Workspace(r.Workspace) },
			},
			{Title: "TARGET ID", Wide: true, Cell: func(r *model.AuditRecord) string { return r.Target }},
			{Title: "REQUEST", Wide: true, Cell: func(r *model.AuditRecord) string { return r.RequestID }},
		},
	}
}

// auditResult returns the text of the RESULT column. A record with a nonzero Count also stands for similar requests
// that weren't logged individually.
func auditResult(r *model.AuditRecord) string {
	if r.Count == 0 {
		return r.Result
	}
	return fmt.Sprintf("%s (%d similar requests that day)", r.Result, r.Count)
}

// auditChanges returns the text of the CHANGES column, such as "role: member -> admin".
func auditChanges(r *model.AuditRecord) string {
	texts := output.Map(r.Changes, func(c model.AuditChange) string {
		field := strings.Replace(c.Field, "_micro_usd", "", 1)
		format := func(value string) string {
			micro, err := strconv.ParseInt(value, 10, 64)
			if err == nil && field != c.Field {
				return words.ExactMoney(micro)
			}
			return value
		}

		switch {
		case c.To == "":
			return field
		case c.From == "":
			return field + ": " + format(c.To)
		}
		return field + ": " + format(c.From) + " -> " + format(c.To)
	})
	return strings.Join(texts, ", ")
}
