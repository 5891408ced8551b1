package admin

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

func auditView(n *cli.NameResolver) output.View[model.AuditRecord] {
	return output.View[model.AuditRecord]{
		Columns: []output.Column[model.AuditRecord]{
			{Title: "NO", Cell: func(r *model.AuditRecord) string { return strconv.FormatUint(r.Number, 10) }},
			{Title: "TIME", Cell: func(r *model.AuditRecord) string { return words.ExactTime(r.At) }},
			{Title: "ACTOR", Cell: func(r *model.AuditRecord) string { return r.Actor }},
			{Title: "KEY", Cell: func(r *model.AuditRecord) string { return r.Key }},
			{Title: "ACTION", Cell: func(r *model.AuditRecord) string { return r.Action }},
			{Title: "TARGET", Cell: func(r *model.AuditRecord) string { return r.Target }},
			{Title: "RESULT", Cell: auditResult},
			{Title: "WORKSPACE", Wide: true, Cell: func(r *model.AuditRecord) string { return n.Workspace(r.Workspace) }},
			{Title: "REQUEST", Wide: true, Cell: func(r *model.AuditRecord) string { return r.RequestID }},
		},
	}
}

func auditResult(r *model.AuditRecord) string {
	if r.Count == 0 {
		return r.Result
	}
	return fmt.Sprintf("%s, the %dth similar request of the day", r.Result, r.Count)
}

func AuditCommand(a *cli.App) *cobra.Command {
	var o client.ListOptions
	var last int
	var verify bool
	var file string
	c := &cobra.Command{
		Use:   "audit",
		Short: "Show who changed what, and which requests were denied",
		Long: `Shows the latest audit records, oldest first. There is a record for each change that a
user has requested, including denied requests. The records form a hash chain: --verify
checks the chain, and with --file also the records that history.audit_export has
written, and finds changed, missing and inserted records.`,
		Example: `  berth audit --actor anna
  berth audit --action delete_instance --last 0
  berth audit --verify --file /var/lib/berth/audit.jsonl`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if verify {
				return verifyAudit(c.Context(), a, cl, file)
			}
			if file != "" {
				return cli.Usagef("--file requires --verify")
			}
			records, err := latestAudit(c.Context(), cl, o, last)
			if err != nil {
				return err
			}
			return output.PrintList(a.Printer, auditView(cli.NewNameResolver(c.Context(), cl)), records)
		}),
	}
	c.Flags().IntVarP(&last, "last", "n", 50, "number of records (0: all)")
	c.Flags().StringVar(&o.Actor, "actor", "", "only records of this user")
	c.Flags().StringVar(&o.Action, "action", "", "only records of this action, such as delete_instance")
	c.Flags().StringVar(&o.Object, "object", "", "only records about the object with this id")
	c.Flags().BoolVar(&verify, "verify", false, "check that no record was changed, removed or inserted")
	c.Flags().StringVar(&file, "file", "", "file with older records, written by history.audit_export")
	return c
}

// latestAudit returns the latest audit records, oldest first; last = 0 means all.
func latestAudit(ctx context.Context, cl *client.Client, o client.ListOptions, last int) ([]model.AuditRecord, error) {
	var records []model.AuditRecord
	o.Limit = 500
	if last > 0 {
		o.Limit = min(last, o.Limit)
	}
	for r, err := range client.All(ctx, cl.Audit, o) {
		if err != nil {
			return nil, err
		}
		if records = append(records, r); len(records) == last {
			break
		}
	}
	slices.Reverse(records)
	return records, nil
}

// verifyAudit checks the chain of the exported records and the cluster's records. The two may overlap.
func verifyAudit(ctx context.Context, a *cli.App, cl *client.Client, file string) error {
	var chain model.AuditVerifier
	if file != "" {
		if err := eachAuditLine(file, chain.Verify); err != nil {
			return err
		}
	}
	records, err := latestAudit(ctx, cl, client.ListOptions{}, 0)
	if err != nil {
		return err
	}
	var latestInCluster uint64
	for i := range records {
		if err := chain.Verify(&records[i]); err != nil {
			return err
		}
		latestInCluster = records[i].Number
	}
	count, latest := chain.Verified()
	if latest > latestInCluster { // the cluster never deletes its latest record
		return fmt.Errorf("%s has audit records up to number %d, the cluster only up to %d: "+
			"records were added to the file, or removed from the cluster", file, latest, latestInCluster)
	}
	a.PrintLine("%d records up to number %d are unchanged", count, latest)
	return nil
}

// parseAuditLine parses a line of an exported audit log. The result is nil for a line that a crash has left incomplete,
// because the export writes that record again.
func parseAuditLine(line []byte) (*model.AuditRecord, error) {
	line = bytes.Trim(line, "\x00\r\n") // a file system can leave zeros after a power failure
	var fields, known map[string]any
	if err := json.NewDecoder(bytes.NewReader(line)).Decode(&fields); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, nil
	}
	r := &model.AuditRecord{}
	if err := json.Unmarshal(line, r); err != nil {
		return nil, fmt.Errorf("the line is no audit record: %w", err)
	}
	// Unmarshal ignores unknown fields and the case of names, so other programs could see values that no hash covers.
	text, err := json.Marshal(r)
	if err := cmp.Or(err, json.Unmarshal(text, &known)); err != nil {
		return nil, fmt.Errorf("audit record %d: %w", r.Number, err)
	}
	for name, value := range fields {
		if !reflect.DeepEqual(value, known[name]) {
			return nil, fmt.Errorf("audit record %d was changed after it was written: berth hasn't written the field %.40q in this form", r.Number, name)
		}
	}
	return r, nil
}

// eachAuditLine calls next for each record of an exported audit log.
func eachAuditLine(file string, next func(*model.AuditRecord) error) error {
	f, err := os.Open(file) // #nosec G304 -- the caller names it
	if err != nil {
		return fmt.Errorf("read the exported audit: %w", err)
	}
	defer f.Close()
	lines := bufio.NewReader(f)
	for number := 1; ; number++ {
		line, readErr := lines.ReadBytes('\n')
		r, err := parseAuditLine(line)
		if r != nil {
			err = next(r)
		}
		if err != nil {
			return fmt.Errorf("%s:%d: %w", file, number, err)
		}
		switch readErr {
		case nil:
		case io.EOF:
			return nil
		default:
			return fmt.Errorf("read the exported audit: %w", readErr)
		}
	}
}
