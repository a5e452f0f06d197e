package rawsocket

// Package syscall lacks these numbers, which 32-bit x86 has had since Linux 4.3.
const sysSendto, sysRecvfrom = 369, 371
