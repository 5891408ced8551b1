package live

import (
	"reflect"
	"testing"

	"github.com/cilium/ebpf/btf"
)

func TestLayoutsOfKernels(t *testing.T) {
	pointer := func(name string, members ...btf.Member) btf.Member { // to a structure with fields of 8 bytes
		for i := range members {
			members[i].Offset = btf.Bits(64 * i)
		}
		return btf.Member{Name: name, Type: &btf.Pointer{Target: &btf.Struct{Members: members}}}
	}
	disk := func(name string) btf.Member { return pointer(name, pointer("major"), pointer("first_minor")) }
	for name, c := range map[string]struct {
		paramsBefore int
		toDisk       btf.Member
		want         *layout
	}{
		"5.10":    {2, disk("rq_disk"), nil},
		"5.15":    {1, disk("rq_disk"), &layout{fieldPath{0}, fieldPath{8}, fieldPath{16}, fieldPath{24, 0}, fieldPath{24, 8}}},
		"6.1":     {1, pointer("q", disk("disk")), &layout{fieldPath{0}, fieldPath{8}, fieldPath{16}, fieldPath{24, 0, 0}, fieldPath{24, 0, 8}}},
		"unknown": {1, pointer("q"), nil},
	} {
		request := pointer("", pointer("cmd_flags"), pointer("__sector"), pointer("__data_len"), c.toDisk)
		params := append(make([]btf.FuncParam, c.paramsBefore), btf.FuncParam{Type: request.Type})
		got, err := layoutOf(&btf.Typedef{Type: &btf.Pointer{Target: &btf.FuncProto{Params: params}}})
		if !reflect.DeepEqual(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}
