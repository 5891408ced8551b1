package cuda

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"berth/test/support/conda"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// TestAgainstToolkit holds this package and its stub against NVIDIA's own assembler and header.
func TestAgainstToolkit(t *testing.T) {
	tier.Full(t, "gpus")
	need.Programs(t, conda.Program, "g++")
	prefix, err := conda.Prefix(t.Context(), "../../build", "cuda-nvcc-tools=12.9", "cuda-cudart-dev_linux-64=12.9")
	if err != nil {
		t.Fatal(err)
	}
	header := filepath.Join(prefix, "targets/x86_64-linux/include/cuda.h")
	t.Run("kernel", func(t *testing.T) { checkKernel(t, filepath.Join(prefix, "bin/ptxas")) })
	t.Run("signatures", func(t *testing.T) { checkSignatures(t, header, "library.go") })
	t.Run("constants", func(t *testing.T) { checkConstants(t, header, "codes.go") })
	t.Run("signatures of the stub", func(t *testing.T) { checkSignatures(t, header, "testdata/cuda.c") })
	t.Run("constants of the stub", func(t *testing.T) { checkConstants(t, header, "testdata/cuda.c") })
}

// checkKernel assembles the kernel for each architecture from Maxwell to Blackwell, with each header that isn't newer.
func checkKernel(t *testing.T, assembler string) {
	architectures := strings.Fields("sm_50 sm_52 sm_60 sm_61 sm_70 sm_75 sm_80 sm_86 sm_87 sm_89 sm_90 sm_100 sm_103 sm_120 sm_121")
	source, oldest := filepath.Join(t.TempDir(), "kernel.ptx"), len(architectures)
	for _, target := range targets {
		if err := os.WriteFile(source, []byte(target+kernel), 0o600); err != nil {
			t.Fatal(err)
		}
		first := max(0, slices.Index(architectures, strings.Fields(target)[3]))
		oldest = min(oldest, first)
		for _, name := range architectures[first:] {
			if out, err := exec.CommandContext(t.Context(), assembler, "-arch", name, "-o", source+".o", source).CombinedOutput(); err != nil {
				t.Errorf("%q for %s: %v\n%s", target, name, err, out)
			}
		}
	}
	if oldest > 0 {
		t.Errorf("no header is for %v", architectures[:oldest])
	}
}

// sameCall is C++ that compares two functions by the sizes of their values, and of the values to which they point. A
// pointer to void stands for a handle.
const sameCall = `#include <type_traits>
using namespace std;
typedef unsigned long long address;
template<class A, class B> constexpr bool same() {
	if constexpr (is_pointer_v<A> && is_pointer_v<B>) return same<remove_pointer_t<A>, remove_pointer_t<B>>();
	else if constexpr (is_void_v<A>) return is_void_v<B> || is_class_v<B>;
	else return sizeof(A) == sizeof(B) && is_pointer_v<A> == is_pointer_v<B>;
}
template<class R, class S, class... A, class... B> constexpr bool sameCall(R(*)(A...), S(*)(B...)) { return same<R, S>() && (same<A, B>() && ...); }
`

func checkSignatures(t *testing.T, header, file string) {
	program := sameCall
	for name, parameters := range findPairs(t, file, `(?m)^int (cu\w+)(\([^)]*\))`) {
		program += fmt.Sprintf("#ifdef %[1]s\n#error %[1]s has a newer version\n#endif\n"+
			"int our_%[1]s%[2]s; static_assert(sameCall(our_%[1]s, %[1]s), \"%[1]s\");\n", name, parameters)
	}
	compiler := exec.CommandContext(t.Context(), "g++", "-std=c++23", "-fsyntax-only", "-include", header, "-xc++", "-")
	compiler.Stdin = strings.NewReader(program)
	if out, err := compiler.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func checkConstants(t *testing.T, header, file string) {
	const constant = `(?i)\b(cu\w+) += (\d+)\b`
	fold := func(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "")) }
	want := map[string]string{}
	for name, value := range findPairs(t, header, constant) {
		want[fold(name)] = value
	}
	for name, value := range findPairs(t, file, constant) {
		if value != want[fold(name)] {
			t.Errorf("%s is %s, but %q in cuda.h", name, value, want[fold(name)])
		}
	}
}

// findPairs returns the second group of each match in a file, by the first group.
func findPairs(t *testing.T, file, pattern string) map[string]string {
	text, err := os.ReadFile(file)
	pairs := map[string]string{}
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		pairs[match[1]] = match[2]
	}
	if len(pairs) == 0 {
		t.Fatalf("%s has no match of %s: %v", file, pattern, err)
	}
	return pairs
}
