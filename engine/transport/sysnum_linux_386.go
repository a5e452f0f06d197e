package transport

// Package syscall lacks these numbers, which 32-bit x86 has had since Linux 4.3.
const (
	sysAccept4     = 364
	sysShutdown    = 373
	sysGetsockname = 367
	sysGetsockopt  = 365
	sysSetsockopt  = 366
)
