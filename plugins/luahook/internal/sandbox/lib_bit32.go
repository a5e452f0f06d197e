package sandbox

import (
	"math"
	"math/bits"

	lua "github.com/yuin/gopher-lua"
)

var bitLibrary = library{
	"band":    func(l *lua.LState) int { return pushNumber(l, combine(l, math.MaxUint32, and)) },
	"btest":   func(l *lua.LState) int { return push(l, lua.LBool(combine(l, math.MaxUint32, and) != 0)) },
	"bor":     func(l *lua.LState) int { return pushNumber(l, combine(l, 0, or)) },
	"bxor":    func(l *lua.LState) int { return pushNumber(l, combine(l, 0, xor)) },
	"bnot":    func(l *lua.LState) int { return pushNumber(l, ^bitsArg(l, 1)) },
	"lshift":  func(l *lua.LState) int { return pushNumber(l, shiftLeft(bitsArg(l, 1), intArg(l, 2))) },
	"rshift":  func(l *lua.LState) int { return pushNumber(l, shiftLeft(bitsArg(l, 1), -intArg(l, 2))) },
	"lrotate": func(l *lua.LState) int { return pushNumber(l, bits.RotateLeft32(bitsArg(l, 1), intArg(l, 2))) },
	"rrotate": func(l *lua.LState) int { return pushNumber(l, bits.RotateLeft32(bitsArg(l, 1), -intArg(l, 2))) },
	"arshift": func(l *lua.LState) int {
		x, by := bitsArg(l, 1), intArg(l, 2)
		if by < 0 {
			return pushNumber(l, x<<-by)
		}
		return pushNumber(l, uint32(int32(x)>>by))
	},
	"extract": func(l *lua.LState) int {
		first, mask := bitField(l, 2)
		return pushNumber(l, bitsArg(l, 1)&mask>>first)
	},
	"replace": func(l *lua.LState) int {
		first, mask := bitField(l, 3)
		return pushNumber(l, bitsArg(l, 1)&^mask|bitsArg(l, 2)<<first&mask)
	},
}

func and(a, b uint32) uint32 { return a & b }
func or(a, b uint32) uint32  { return a | b }
func xor(a, b uint32) uint32 { return a ^ b }

func bitsArg(l *lua.LState, i int) uint32 { return uint32(int64(math.Floor(numberArg(l, i)))) }

func combine(l *lua.LState, x uint32, op func(a, b uint32) uint32) uint32 {
	for i := 1; i <= l.GetTop(); i++ {
		x = op(x, bitsArg(l, i))
	}
	return x
}

func shiftLeft(x uint32, by int) uint32 {
	if by < 0 {
		return x >> -by
	}
	return x << by
}

func bitField(l *lua.LState, i int) (first int, mask uint32) {
	first, width := intArg(l, i), optional(l, i+1, intArg, 1)
	if first < 0 || width < 1 || first+width > 32 {
		l.ArgError(i, "bit field out of range")
	}
	return first, (uint32(1)<<width - 1) << first
}
