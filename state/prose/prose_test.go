package prose

import (
	"reflect"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"berth/state/memdb"
)

type embedded struct {
	Advice string `cbor:"9,keyasint,omitempty" text:"prose"`
}

type part struct {
	Reason string `cbor:"1,keyasint,omitempty" text:"prose,if=Origin"`
	Origin string `cbor:"700,keyasint,omitempty"`
}

type row struct {
	embedded
	Name    string            `cbor:"1,keyasint"`
	Message string            `cbor:"2,keyasint,omitempty" text:"prose"`
	Problem string            `cbor:"3,keyasint,omitempty" text:"problem"`
	Fields  map[string]string `cbor:"4,keyasint,omitempty" text:"problem"`
	Parts   []*part           `cbor:"5,keyasint,omitempty"`
	At      time.Time         `cbor:"6,keyasint,omitzero"`
	Amounts []float64         `cbor:"7,keyasint,omitempty"`
	Data    []byte            `cbor:"8,keyasint,omitempty"`
}

func sample() *row {
	return &row{
		Name:    "train",
		Message: "it failed",
		Problem: "it's corrupt",
		Fields:  map[string]string{"name": "is too long"},
		Parts:   []*part{{Reason: "new fan"}, nil, {Reason: "being repaired", Origin: "repair"}},
		At:      time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC),
		Amounts: []float64{-1, 0.1},
		Data:    []byte{0xff},
	}
}

func TestEqual(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*row)
		want   bool
	}{
		{"other prose", func(r *row) { r.Message = string(make([]byte, 70_000)) }, true},
		{"no prose", func(r *row) { r.Message = "" }, true},
		{"embedded prose", func(r *row) { r.Advice = "try again" }, true},
		{"other problem", func(r *row) { r.Problem = "it's damaged" }, true},
		{"other problem in a map", func(r *row) { r.Fields["name"] = "is long" }, true},
		{"prose with its condition", func(r *row) { r.Parts[2].Reason = "in repair" }, true},
		{"text without the condition", func(r *row) { r.Parts[0].Reason = "old fan" }, false},
		{"no problem", func(r *row) { r.Problem = "" }, false},
		{"other key", func(r *row) { r.Fields = map[string]string{"size": "is too long"} }, false},
		{"name", func(r *row) { r.Name = "test" }, false},
		{"time", func(r *row) { r.At = r.At.Add(time.Microsecond) }, false},
		{"amount", func(r *row) { r.Amounts[1] = 0.2 }, false},
		{"bytes", func(r *row) { r.Data[0] = 0 }, false},
		{"fewer parts", func(r *row) { r.Parts = r.Parts[:2] }, false},
	} {
		changed := sample()
		c.change(changed)
		if got := Equal(sample(), changed); got != c.want {
			t.Errorf("%s: Equal is %v", c.name, got)
		}
	}
}

func TestAppend(t *testing.T) {
	encoded, err := memdb.Marshal(sample())
	if err != nil {
		t.Fatal(err)
	}

	filter := FilterFor(reflect.TypeFor[row]())
	facts, err := filter.Append(nil, encoded)
	if err != nil {
		t.Fatal(err)
	}

	const want = `{_ 1: "train", 3: "", 4: {"name": ""}, 5: [{_ 1: "new fan"}, null, {_ 700: "repair"}], ` +
		`6: "2026-01-01T00:00:00Z", 7: [-1.0, 0.1], 8: h'ff'}`
	got, err := cbor.Diagnose(facts)
	if err != nil || got != want {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}

	for n := range encoded {
		if _, err := filter.Append(nil, encoded[:n]); err == nil {
			t.Errorf("the first %d of %d bytes are accepted", n, len(encoded))
		}
	}
}
