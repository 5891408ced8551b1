package words

import (
	"strconv"
	"strings"
)

// unitOfField has the endings of names of fields that stand for a unit, with the function for the unit.
var unitOfField = []struct {
	suffix string
	format func(int64) string
}{
	{"_mib", Size},
	{"_milli", Cores},
	{"_seconds", Seconds},
	{"_micro_usd", ExactMoney},
	{"_micro_usd_per_hour", ExactMoney},
	{"_micro_usd_per_million_tokens", ExactMoney},
}

// Amount returns a number of a field of the API in the unit that the name of the field ends with.
func Amount(field string, n int64) string {
	for _, unit := range unitOfField {
		if strings.HasSuffix(field, unit.suffix) {
			return unit.format(n)
		}
	}
	return strconv.FormatInt(n, 10)
}

// OutOfRange says that a number of a field of the API is below least or above most.
func OutOfRange(field string, n, least, most int64) string {
	value := Amount(field, n)
	from := Amount(field, least)
	to := Amount(field, most)
	if value == to && strings.HasSuffix(field, "_mib") {
		value, to = Sizes(n, most)
	}
	return "must be between " + from + " and " + to + " (got " + value + ")"
}

// Field returns the name of a field of the API for people: "GPU memory" for resources.gpu_memory_mib. A path with a part
// that a user has named, such as a variable or a port, stays as it is.
func Field(path string) string {
	if strings.Contains(path, "variables.") || strings.Contains(path, "ports.") || strings.HasPrefix(path, "env") {
		return path
	}
	name := strings.TrimPrefix(strings.TrimPrefix(path, "resources."), "limits.")
	for _, unit := range unitOfField {
		name = strings.TrimSuffix(name, unit.suffix)
	}
	return spell(strings.ReplaceAll(name, ".", "_"))
}

// Reason returns the code of a reason or of an error for people: "waiting for GPU" for waiting_for_gpu.
func Reason(code string) string {
	if code == "MAX_CONCURRENT_RUNS_EXCEEDED" { // a published API has named this code, which also stands for the limits on GPUs
		return "run or GPU limit"
	}
	return spell(strings.ToLower(code))
}

// spellings has the parts of names and codes that people write in another way.
var spellings = map[string]string{
	"gpu":     "GPU",
	"gpus":    "GPUs",
	"cpu":     "CPU",
	"ssh":     "SSH",
	"ips":     "addresses",
	"url":     "URL",
	"http":    "HTTP",
	"ecc":     "ECC",
	"mig":     "MIG",
	"oom":     "out of memory",
	"pids":    "process",
	"shm":     "shared memory",
	"ttl":     "lifetime",
	"dir":     "directory",
	"nvlink":  "NVLink",
	"pcie":    "PCIe",
	"sm":      "SM",
	"sram":    "SRAM",
	"inforom": "InfoROM",
}

func spell(name string) string {
	parts := strings.Split(strings.Replace(name, "oom_killed", "oom", 1), "_")
	for i, part := range parts {
		if other, ok := spellings[part]; ok {
			parts[i] = other
		}
	}
	return strings.Join(parts, " ")
}
