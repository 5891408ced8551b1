package boltz

import "iter"

// Cursor selects a page of a list.
type Cursor struct {
	Limit  int    `query:"limit" minimum:"1" maximum:"100" default:"100"`
	After  string `query:"after_id" doc:"cursor for the next page; pass last_id from the current page"`
	Before string `query:"before_id" doc:"cursor for the previous page; pass first_id from the current page"`
}

// Page is one page of a list.
type Page[T any] struct {
	Data    []T     `json:"data"`
	FirstID *string `json:"first_id" doc:"ID of the first item; null if the page is empty"`
	LastID  *string `json:"last_id" doc:"ID of the last item; null if the page is empty"`
	HasMore bool    `json:"has_more" doc:"whether there are more items in the paging direction"`
}

type pageResponse[T any] struct{ Body Page[T] }

// newPage returns one page of rows, each converted with show. The rows must be sorted by ID.
func newPage[R, T any](rows iter.Seq[R], cursor *Cursor, idOf func(R) string, show func(R) T) *pageResponse[T] {
	found, hasMore := rowsBetween(rows, cursor, idOf)
	p := &pageResponse[T]{Page[T]{Data: []T{}, HasMore: hasMore}}
	for _, row := range found {
		p.Body.Data = append(p.Body.Data, show(row))
	}

	if n := len(found); n > 0 {
		first := idOf(found[0])
		last := idOf(found[n-1])
		p.Body.FirstID = &first
		p.Body.LastID = &last
	}
	return p
}

// rowsBetween returns up to Limit rows with IDs between After and Before, and reports whether there are more.
// It returns the last such rows if only Before is set, and the first ones otherwise.
//
// Boltz's clients page backward with before_id and forward with after_id. The older boltz-compute-api package
// always pages forward: if its first request has a before_id, it keeps sending that, along with an after_id.
func rowsBetween[R any](rows iter.Seq[R], cursor *Cursor, idOf func(R) string) (found []R, hasMore bool) {
	backward := cursor.Before != "" && cursor.After == ""
	for row := range rows {
		id := idOf(row)
		if id <= cursor.After {
			continue
		}
		if cursor.Before != "" && id >= cursor.Before {
			break
		}

		if len(found) == cursor.Limit {
			hasMore = true
			if !backward {
				break
			}
			found = found[1:] // keep only the last Limit rows
		}
		found = append(found, row)
	}
	return found, hasMore
}
