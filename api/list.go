package api

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"iter"

	"berth/model"
)

// Paging selects a page of a list.
type Paging struct {
	ReadOptions
	Limit  int    `query:"limit" minimum:"1" maximum:"500" default:"50"`
	Cursor string `query:"cursor" doc:"next_cursor of the previous page"`
}

// NodePaging selects a page of a list of objects on nodes.
type NodePaging struct {
	Paging
	Node string `query:"node" doc:"id or host name"`
}

// Page is the body of a response with one page of a list.
type Page[T any] struct {
	Items      []*T   `json:"items"`
	NextCursor string `json:"next_cursor" doc:"empty on the last page"`
	encoded    []byte // JSON of Items and NextCursor, when the page comes from the cache
}

// PageResponse is a response with one page of a list.
type PageResponse[T any] struct {
	Meta
	Total int `header:"X-Total-Count" doc:"number of items in the whole list"`
	Body  Page[T]
}

// Paginate returns one page of rows. The rows must be in the order of their keys. A cursor is valid only for the list
// with the same name. The optional function show converts each row of the page for the response.
func Paginate[T any](v *View, list string, in *Paging, rows iter.Seq[*T], key func(*T) string,
	show ...func(*T) *T) (*PageResponse[T], error) {
	after, err := v.openCursor(list, in.Cursor)
	if err != nil {
		return nil, err
	}
	answer := &PageResponse[T]{Meta: v.Meta(), Body: Page[T]{Items: []*T{}}}
	last := ""
	for row := range rows {
		answer.Total++
		k := key(row)
		switch n := len(answer.Body.Items); {
		case in.Cursor != "" && k <= after:
		case n < in.Limit:
			for _, f := range show {
				row = f(row)
			}
			answer.Body.Items, last = append(answer.Body.Items, row), k
		case answer.Body.NextCursor == "":
			answer.Body.NextCursor = v.sealCursor(list, last)
		}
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

const cursorMACSize = 16 // length of the HMAC in a cursor, in bytes

// sealCursor returns the cursor for the rows after key: an HMAC, then the key. openCursor verifies the HMAC.
func (s *Service) sealCursor(list, key string) string {
	return base64.RawURLEncoding.EncodeToString(append(s.cursorMAC(list, key), key...))
}

func (s *Service) openCursor(list, cursor string) (string, error) {
	if cursor == "" {
		return "", nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil || len(raw) < cursorMACSize || !hmac.Equal(raw[:cursorMACSize], s.cursorMAC(list, string(raw[cursorMACSize:]))) {
		return "", model.Errorf(model.CodeMalformed,
			"the cursor isn't valid for this list: it is of another list or server, or this server has restarted since: list again without a cursor")
	}
	return string(raw[cursorMACSize:]), nil
}

func (s *Service) cursorMAC(list, key string) []byte {
	h := hmac.New(sha256.New, s.cursorKey)
	_, _ = h.Write([]byte(list + "\x00" + key))
	return h.Sum(nil)[:cursorMACSize]
}
