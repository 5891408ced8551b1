package gate

import (
	"reflect"
	"slices"
	"testing"
)

type color string

func (c color) SinceVersion() uint64 {
	if c == "mauve" {
		return 3
	}
	return 1
}

type part struct {
	Old  int
	New  int `json:"new_number" since:"2"`
	Next *part
}

type whole struct {
	part
	List    []part
	ByName  map[string]*part
	Pair    [2]part
	Color   color
	Colors  []color
	ByColor map[color]int
	Empty   []int `since:"2"`
	Typo    bool  `since:"two"`
}

func example() *whole {
	return &whole{
		part: part{Old: 1, New: 2, Next: &part{New: 3}}, List: []part{{Old: 4, New: 5}}, ByName: map[string]*part{"a": {New: 6}, "b": nil},
		Pair: [2]part{1: {Old: 7, New: 8}}, Color: "mauve", Colors: []color{"red", "mauve"}, ByColor: map[color]int{"red": 1, "mauve": 2}, Empty: []int{},
	}
}

func TestRemove(t *testing.T) {
	withoutMauve := example()
	withoutMauve.Color, withoutMauve.Colors, withoutMauve.ByColor = "", []color{"red"}, map[color]int{"red": 1}
	first := *withoutMauve
	first.part, first.List, first.ByName, first.Pair = part{Old: 1, Next: &part{}}, []part{{Old: 4}}, map[string]*part{"a": {}, "b": nil}, [2]part{1: {Old: 7}}
	mauve := slices.Repeat([]Feature{{Name: `the value "mauve"`, Since: 3}}, 3)
	for version, want := range map[uint64]struct {
		value   *whole
		removed []Feature
	}{
		1: {&first, append(slices.Repeat([]Feature{{Name: "new_number", Since: 2}}, 5), mauve...)},
		2: {withoutMauve, mauve},
		3: {example(), nil},
	} {
		argument := example()
		got, removed := Remove(argument, version)
		if !reflect.DeepEqual(got, want.value) || !slices.Equal(removed, want.removed) {
			t.Errorf("version %d: %+v without %+v, want %+v without %+v", version, got, removed, want.value, want.removed)
		}
		if !reflect.DeepEqual(argument, example()) {
			t.Errorf("version %d: the argument was changed to %+v", version, argument)
		}
	}
	if got, _ := Remove(whole{Typo: true}, 1000); got.Typo {
		t.Error("a field with an invalid version has passed")
	}
}
