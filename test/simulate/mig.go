package simulate

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"berth/gpu"
)

// slicedFile is the YAML description of a cluster with MIG slices.
type slicedFile struct {
	GPUs  []slicedModel
	Mixes map[yamlValue[string]]map[yamlValue[string]]yamlValue[float64]
}

type slicedModel struct {
	Model    yamlValue[string]
	Count    yamlValue[int]
	Slices   yamlValue[int]
	Profiles []slicedProfile
}

type slicedProfile struct {
	Name      yamlValue[string]
	Slices    yamlValue[int]
	Instances yamlValue[int]
	Size      yamlValue[int]
	Starts    []yamlValue[int]
}

// ReadSlicedCluster reads the file that berth-sim mig --help describes. Errors name file, line,
// and column or field.
func ReadSlicedCluster(name string, r io.Reader) (*SlicedCluster, error) {
	var file slicedFile
	decoder := yaml.NewDecoder(r)
	decoder.KnownFields(true)
	err := decoder.Decode(&file)
	if form := (*yaml.TypeError)(nil); errors.As(err, &form) {
		first, _, _ := strings.Cut(form.Errors[0], " in type ") // the rest names a Go type
		err = errors.New(first)
	}
	var c *SlicedCluster
	if err == nil || errors.Is(err, io.EOF) { // an empty file has no GPUs
		c, err = file.cluster()
	}
	if placed := (*positionError)(nil); errors.As(err, &placed) {
		return nil, fmt.Errorf("%s:%w", name, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return c, nil
}

func (f *slicedFile) cluster() (*SlicedCluster, error) {
	c := &SlicedCluster{}
	compute := map[string]int{} // compute slices of each profile
	for i := range f.GPUs {
		m := &f.GPUs[i]
		if m.Model.value == "" {
			return nil, &positionError{cmp.Or(m.Model.position, m.Count.position, m.Slices.position), fieldErrorf("gpus", "has no model in entry %d", i+1)}
		}
		if err := m.check(compute); err != nil {
			return nil, err
		}
		c.gpus = append(c.gpus, slices.Repeat([]gpu.MIGLayout{m.forScheduler()}, m.Count.value)...)
	}
	if len(c.gpus) == 0 {
		return nil, fieldErrorf("gpus", "is empty: name the models that there are")
	}
	if len(f.Mixes) == 0 {
		return nil, fieldErrorf("mixes", "is empty: say how often each profile is asked for")
	}
	for _, name := range keysInFileOrder(f.Mixes) {
		mix := SliceMix{Name: name.value}
		if err := mix.read(name, f.Mixes[name], compute); err != nil {
			return nil, err
		}
		c.Mixes = append(c.Mixes, mix)
	}
	return c, nil
}

// maxGPUsPerModel prevents that a typing error takes all memory.
const maxGPUsPerModel = 100_000

// check validates a model, and adds its profiles to compute.
func (m *slicedModel) check(compute map[string]int) error {
	switch {
	case m.Count.value < 1 || m.Count.value > maxGPUsPerModel:
		return m.Count.errorf(m.Model, "count %d is outside 1…%d", m.Count.value, maxGPUsPerModel)
	case m.Slices.value < 1:
		return m.Slices.errorf(m.Model, "slices %d: say how many compute slices the whole GPU has", m.Slices.value)
	case len(m.Profiles) == 0:
		return m.Model.errorf(m.Model, "profiles is empty: nvidia-smi mig -lgip lists them")
	}
	seen := map[string]bool{"": true}
	for i := range m.Profiles {
		p := &m.Profiles[i]
		if seen[p.Name.value] {
			return p.Name.errorf(m.Model, "profiles has no name in entry %d, or one that was there before: %q", i+1, p.Name.value)
		}
		seen[p.Name.value] = true
		if err := p.check(m.Slices.value); err != nil {
			return err
		}
		if other, known := compute[p.Name.value]; known && other != p.Slices.value {
			return p.Slices.errorf(p.Name, "slices %d: on another model such a slice takes %d", p.Slices.value, other)
		}
		compute[p.Name.value] = p.Slices.value
	}
	return nil
}

func (p *slicedProfile) check(most int) error {
	switch {
	case p.Slices.value < 1 || p.Slices.value > most:
		return p.Slices.errorf(p.Name, "slices %d is outside 1…%d, what the GPU has", p.Slices.value, most)
	case p.Instances.value < 1:
		return p.Instances.errorf(p.Name, "instances %d: say how many a GPU can hold", p.Instances.value)
	case p.Size.value < 1:
		return p.Size.errorf(p.Name, "size %d: say how many memory slices it takes", p.Size.value)
	case len(p.Starts) == 0:
		return p.Name.errorf(p.Name, "starts is empty: nvidia-smi mig -lgipp lists them")
	}
	seen := map[int]bool{}
	for _, start := range p.Starts {
		if start.value < 0 || seen[start.value] {
			return start.errorf(p.Name, "starts %d is negative or there twice", start.value)
		}
		seen[start.value] = true
	}
	return nil
}

func (m *slicedModel) forScheduler() gpu.MIGLayout {
	g := gpu.MIGLayout{Compute: m.Slices.value}
	for _, p := range m.Profiles {
		profile := gpu.MIGProfile{Name: p.Name.value, Compute: p.Slices.value, Instances: p.Instances.value, Size: p.Size.value}
		for _, start := range p.Starts {
			profile.Starts = append(profile.Starts, start.value)
		}
		g.Profiles = append(g.Profiles, profile)
	}
	return g
}

// read reads a mix. All its profiles must be in compute.
func (m *SliceMix) read(name yamlValue[string], weights map[yamlValue[string]]yamlValue[float64], compute map[string]int) error {
	for _, profile := range keysInFileOrder(weights) {
		weight := weights[profile]
		switch {
		case compute[profile.value] == 0:
			return profile.errorf(name, "asks for %s, a profile that no GPU has; there are %s", profile.value, strings.Join(slices.Sorted(maps.Keys(compute)), ", "))
		case !(weight.value >= 0) || math.IsInf(weight.value, 0):
			return weight.errorf(name, "%s %v is no share", profile.value, weight.value)
		}
		if weight.value > 0 {
			m.weights = append(m.weights, sliceWeight{profile.value, compute[profile.value], weight.value})
		}
	}
	if len(m.weights) == 0 {
		return name.errorf(name, "asks for nothing")
	}
	// Sorted shares make the random requests independent of the order in the file.
	slices.SortFunc(m.weights, func(a, b sliceWeight) int { return strings.Compare(a.profile, b.profile) })
	return nil
}
