package cuda

// The health check runs a small GPU program, called a kernel, whose output the CPU can predict cheaply. The kernel is
// written in PTX, the assembly language that NVIDIA's driver compiles.

// targets are alternative PTX headers for the kernel, which compile tries in order. Two are needed, because new drivers
// drop old architectures, and old drivers don't support new versions of PTX.
var targets = []string{".version 6.3\n.target sm_75\n", ".version 5.0\n.target sm_50\n"}

// kernel is the PTX source of the test program, without its header. Each thread updates one 32-bit word of memory by
// applying oneRound to it "rounds" times.
const kernel = `.address_size 64
.visible .entry advance(.param .u64 memory, .param .u32 count, .param .u32 rounds)
{
	.reg .pred %p<3>;
	.reg .b32 %r<8>;
	.reg .b64 %d<5>;
	ld.param.u64 %d1, [memory];
	ld.param.u32 %r1, [count];
	ld.param.u32 %r2, [rounds];
	mov.u32 %r3, %ctaid.x;
	mov.u32 %r4, %ntid.x;
	mov.u32 %r5, %tid.x;
	mad.lo.u32 %r6, %r3, %r4, %r5;
	setp.ge.u32 %p1, %r6, %r1;
	@%p1 bra DONE;
	cvta.to.global.u64 %d2, %d1;
	mul.wide.u32 %d3, %r6, 4;
	add.u64 %d4, %d2, %d3;
	ld.global.u32 %r7, [%d4];
NEXT:
	setp.eq.u32 %p2, %r2, 0;
	@%p2 bra STORE;
	mad.lo.u32 %r7, %r7, 1664525, 1013904223;
	sub.u32 %r2, %r2, 1;
	bra NEXT;
STORE:
	st.global.u32 [%d4], %r7;
DONE:
	ret;
}
`

// linearFunction is the function x*factor + increment, modulo 2^32.
type linearFunction struct{ factor, increment uint32 }

// oneRound is the function that each thread of the kernel computes in each round.
var oneRound = linearFunction{1664525, 1013904223}

func (f linearFunction) apply(x uint32) uint32 { return x*f.factor + f.increment }

// then returns the function that applies f and then next.
func (f linearFunction) then(next linearFunction) linearFunction {
	return linearFunction{f.factor * next.factor, f.increment*next.factor + next.increment}
}

// functionOfRounds returns the function that the kernel computes over the given number of rounds.
// It composes oneRound by repeated squaring, so the CPU can check the GPU's work cheaply.
func functionOfRounds(rounds uint32) linearFunction {
	result := linearFunction{factor: 1} // the identity function
	power := oneRound
	for ; rounds > 0; rounds >>= 1 {
		if rounds&1 == 1 {
			result = result.then(power)
		}
		power = power.then(power)
	}
	return result
}
