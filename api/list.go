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

// NodePaging selects a page of a list of objects on nodes.
type NodePaging struct {
	Paging
	Node string `query:"node" doc:"node ID or name"`
}

// Page is the body of a response with one page of a list.
type Page[T any] struct {
	Items      []*T   `json:"items"`
	NextCursor string `json:"next_cursor" doc:"cursor for the next page; empty on the last page"`
	encoded    []byte // JSON of Items and NextCursor, when the page comes from the cache
}

// PageResponse is a response with one page of a list.
type PageResponse[T any] struct {
	Meta
	Total int `header:"X-Total-Count" doc:"total number of items across all pages"`
	Body  Page[T]
}

// Paginate returns one page of rows. The rows must be in the order of their keys. A cursor is valid only for the list
// with the same name. The optional function show converts each row of the page for the response.
func Paginate[T any](v *View, list string, in *Paging, rows iter.Seq[*T], key func(*T) string,
	show ...func(*T) *T) (*PageResponse[T], error) {
	after, err := decodeCursor(list, in.Cursor)
	if err != nil {
		return nil, err
	}

	answer := &PageResponse[T]{Meta: v.Meta(), Body: Page[T]{Items: []*T{}}}
	last := ""
	for row := range rows {
		answer.Total++
		if answer.Body.NextCursor != "" {
			continue
		}

		k := key(row)
		switch n := len(answer.Body.Items); {
		case in.Cursor != "" && k <= after: // on an earlier page
		case n < in.Limit:
			for _, f := range show {
				row = f(row)
			}
			answer.Body.Items = append(answer.Body.Items, row)
			last = k
		default: // the first row after this page
			answer.Body.NextCursor = encodeCursor(list, last)
		}
	}
	return answer, nil
}

// LongList is a list whose rows are too many to be read for each page.
type LongList[T any] struct {
	Name  string                        // a cursor is valid only for the list with this name
	From  func(key string) iter.Seq[*T] // the rows from a key on, in the order of their keys; empty: all
	Key   func(*T) string
	Show  func(*T) *T // converts a row for the response; may be nil
	Total *int        // nil: the first page counts the rows, and its cursor passes the number on
}

// Page returns one page of the list.
func (l LongList[T]) Page(v *View, in *Paging) (*PageResponse[T], error) {
	position, err := decodeCursor(l.Name, in.Cursor)
	if err != nil {
		return nil, err
	}

	counted, after, _ := strings.Cut(position, " ")
	answer := &PageResponse[T]{Meta: v.Meta(), Body: Page[T]{Items: []*T{}}}
	hasMore := false
	answer.Total, _ = strconv.Atoi(counted)
	counting := l.Total == nil && in.Cursor == ""
	last := ""
	for row := range Filter(l.From(after), func(row *T) bool { return l.Key(row) != after }) {
		if counting {
			answer.Total++
		}
		if hasMore = len(answer.Body.Items) == in.Limit; !hasMore {
			answer.Body.Items, last = append(answer.Body.Items, row), l.Key(row)
		} else if !counting {
			break
		}
	}

	for i := 0; l.Show != nil && i < len(answer.Body.Items); i++ {
		answer.Body.Items[i] = l.Show(answer.Body.Items[i])
	}

	if l.Total != nil {
		answer.Total = *l.Total
	}
	if hasMore {
		answer.Body.NextCursor = encodeCursor(l.Name, strconv.Itoa(answer.Total)+" "+last)
	}
	return answer, nil
}

// Filter returns the rows for which fits is true.
func Filter[T any](rows iter.Seq[*T], fits func(*T) bool) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for row := range rows {
			if fits(row) && !yield(row) {
				return
			}
		}
	}
}

const cursorChecksumSize = 8 // bytes

// encodeCursor returns the cursor for the rows after key: a checksum, then the key. A cursor depends on no secret and no
// memory of a server, so all servers accept the cursor at any time. A forged cursor only selects a position among the
// rows that the caller may see.
func encodeCursor(list, key string) string {
	sum := sha256.Sum256([]byte(list + "\x00" + key))
	return base64.RawURLEncoding.EncodeToString(append(sum[:cursorChecksumSize], key...))
}

// decodeCursor returns the key in a cursor. An empty cursor has the empty key.
func decodeCursor(list, cursor string) (string, error) {
	if cursor == "" {
		return "", nil
	}
	raw, _ := base64.RawURLEncoding.DecodeString(cursor) // the comparison below finds all errors
	key := string(raw[min(len(raw), cursorChecksumSize):])
	if encodeCursor(list, key) != cursor {
		return "", model.Errorf(model.CodeMalformed, "invalid cursor: truncated or from a different list").
			Advise("Start again without a cursor")
	}
	return key, nil
}
