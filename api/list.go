package api

import (
	"crypto/sha256"
	"encoding/base64"
	"iter"
	"strconv"
	"strings"

	"berth/model"
)

// Paging selects a page of a list.
type Paging struct {
	ReadOptions
	Limit  int    `query:"limit" minimum:"1" maximum:"500" default:"50" doc:"maximum number of items per page"`
	Cursor string `query:"cursor" doc:"next_cursor from the previous page"`
}

// NodePaging is Paging with an optional filter by node.
type NodePaging struct {
	Paging
	Node string `query:"node" doc:"node ID or name"`
}

// Page is the response body for one page of a list.
type Page[T any] struct {
	Items      []*T   `json:"items"`
	NextCursor string `json:"next_cursor" doc:"cursor for the next page; empty on the last page"`
	encoded    []byte // the page as JSON, if it comes from the cache
}

// PageResponse is a response with one page of a list.
type PageResponse[T any] struct {
	Meta
	Total int `header:"X-Total-Count" doc:"total number of items across all pages"`
	Body  Page[T]
}

// Paginate returns one page of rows, which must be sorted by key. list is a name for the list, which ties each cursor
// to the list that it came from. The optional show functions convert each row on the page for the response.
func Paginate[T any](v *View, list string, in *Paging, rows iter.Seq[*T], key func(*T) string,
	show ...func(*T) *T) (*PageResponse[T], error) {
	after, err := decodeCursor(list, in.Cursor)
	if err != nil {
		return nil, err
	}

	resp := &PageResponse[T]{Meta: v.Meta(), Body: Page[T]{Items: []*T{}}}
	lastKey := ""
	for row := range rows {
		resp.Total++
		if resp.Body.NextCursor != "" {
			continue // the page is full, so only count the rest
		}

		rowKey := key(row)
		if in.Cursor != "" && rowKey <= after {
			continue // the row was on an earlier page
		}
		if len(resp.Body.Items) >= in.Limit {
			// This row starts the next page.
			resp.Body.NextCursor = encodeCursor(list, lastKey)
			continue
		}

		for _, convert := range show {
			row = convert(row)
		}
		resp.Body.Items = append(resp.Body.Items, row)
		lastKey = rowKey
	}
	return resp, nil
}

// LongList is an alternative to Paginate for a list that's too long to read in full for every page.
type LongList[T any] struct {
	// Name identifies the list. A cursor is only valid for the list that it came from.
	Name string
	// From returns the rows in key order, starting at key, or all rows if key is empty.
	From func(key string) iter.Seq[*T]
	// Key returns a row's sort key.
	Key func(*T) string
	// Show converts a row for the response. It may be nil.
	Show func(*T) *T
	// Total is the number of rows. If it's nil, the first page counts them, and cursors carry the count to later pages.
	Total *int
}

// Page returns one page of the list.
func (l LongList[T]) Page(v *View, in *Paging) (*PageResponse[T], error) {
	position, err := decodeCursor(l.Name, in.Cursor)
	if err != nil {
		return nil, err
	}

	// The cursor holds the total number of rows and the last key on the previous page, separated by a space. The first
	// page has no cursor, so it starts with an empty key and a total of 0.
	count, after, _ := strings.Cut(position, " ")
	resp := &PageResponse[T]{Meta: v.Meta(), Body: Page[T]{Items: []*T{}}}
	resp.Total, _ = strconv.Atoi(count)

	counting := l.Total == nil && in.Cursor == ""
	hasMore := false
	lastKey := ""
	for row := range l.From(after) {
		if l.Key(row) == after {
			continue // the row was on the previous page
		}
		if counting {
			resp.Total++
		}

		if len(resp.Body.Items) == in.Limit {
			hasMore = true
			if counting {
				continue // the page is full, so only count the rest
			}
			break
		}

		resp.Body.Items = append(resp.Body.Items, row)
		lastKey = l.Key(row)
	}

	if l.Show != nil {
		for i, row := range resp.Body.Items {
			resp.Body.Items[i] = l.Show(row)
		}
	}

	if l.Total != nil {
		resp.Total = *l.Total
	}
	if hasMore {
		resp.Body.NextCursor = encodeCursor(l.Name, strconv.Itoa(resp.Total)+" "+lastKey)
	}
	return resp, nil
}

// Filter returns the rows for which keep returns true.
func Filter[T any](rows iter.Seq[*T], keep func(*T) bool) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for row := range rows {
			if keep(row) && !yield(row) {
				return
			}
		}
	}
}

const cursorChecksumSize = 8 // in bytes

// encodeCursor returns the cursor for the rows after key, which is a checksum followed by the key. It doesn't depend on
// a secret or on any server's memory, so every server accepts it at any time. Forging a cursor is harmless, since it
// only selects a position among the rows that the caller can see.
func encodeCursor(list, key string) string {
	sum := sha256.Sum256([]byte(list + "\x00" + key))
	return base64.RawURLEncoding.EncodeToString(append(sum[:cursorChecksumSize], key...))
}

// decodeCursor returns the key in a cursor, or "" for an empty cursor.
func decodeCursor(list, cursor string) (string, error) {
	if cursor == "" {
		return "", nil
	}

	raw, _ := base64.RawURLEncoding.DecodeString(cursor) // the comparison below catches any error
	key := string(raw[min(len(raw), cursorChecksumSize):])
	if encodeCursor(list, key) != cursor {
		return "", model.Errorf(model.CodeMalformed, "invalid cursor: truncated or from a different list").
			Advise("Start again without a cursor")
	}
	return key, nil
}
