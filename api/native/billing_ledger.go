package native

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/model"
	"berth/model/stream"
)

type ledgerInput struct {
	DateRange
	api.RawConnection
}

func registerLedger(r *api.Router) {
	api.AddRoute(r, "GET /ledger", "export-ledger",
		"Export daily costs per run as newline-delimited JSON. Each line is a LedgerEntry. Entries that aren't final may still increase",
		exportLedger, api.ReturnStream(api.TextType, api.JSONLines[model.LedgerEntry](r)), api.ReturnsMetadata)
}

// exportLedger streams the ledger, which has an entry for each run's cost on each day. All entries come from a single
// snapshot of the state, no matter how long the export takes.
func exportLedger(ctx context.Context, v *api.View, in *ledgerInput) (*huma.StreamResponse, error) {
	q, err := usageQuery(v, &in.DateRange)
	if err != nil {
		return nil, err
	}

	export := func(ctx context.Context, resp *stream.Response) error {
		out := bufio.NewWriterSize(resp, 64<<10) // avoids sending a packet for each line
		rows := json.NewEncoder(out)
		for e := range v.Costs(v.At()).Ledger(q.Workspace, q.Since, q.Until) {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if q.Includes != nil && !q.Includes(e.Workspace) {
				continue
			}
			if err := rows.Encode(e); err != nil {
				return fmt.Errorf("write ledger: %w", err)
			}
		}
		return out.Flush()
	}
	return v.Stream(ctx, &in.RawConnection, api.TextType, "" /* objectID */, false /* mayBeSilent */, export)
}
