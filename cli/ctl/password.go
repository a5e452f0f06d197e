package ctl

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// maxSecret is the maximum length, in bytes, of a secret that is read from standard input.
const maxSecret = 1 << 20

// terminalOf returns the file descriptor of in, if it is a terminal.
func terminalOf(in io.Reader) (fd int, ok bool) {
	file, ok := in.(*os.File)
	if !ok {
		return 0, false
	}
	return int(file.Fd()), term.IsTerminal(int(file.Fd()))
}

// readSecret prompts for a secret without echoing it. If standard input is not a terminal, it reads the first line.
// what describes the secret: `password for user "pump1"`.
func readSecret(cmd *cobra.Command, what string) (secret string, err error) {
	if fd, ok := terminalOf(cmd.InOrStdin()); ok {
		secret, err = promptHidden(fd, cmd.ErrOrStderr(), "Enter the "+what+": ")
	} else {
		secret, err = bufio.NewReader(io.LimitReader(cmd.InOrStdin(), maxSecret+1)).ReadString('\n')
		if err == io.EOF {
			err = nil
		}
	}
	switch {
	case err != nil:
		return "", fmt.Errorf("cannot read the %s: %w", what, err)
	case len(secret) > maxSecret:
		return "", fmt.Errorf("the %s is too long", what)
	case !utf8.ValidString(secret):
		return "", fmt.Errorf("the %s is not valid UTF-8, which the API requires", what)
	}
	return strings.TrimRight(secret, "\r\n"), nil
}

// readNewSecret is readSecret for a secret that will be stored. It rejects an empty one, and on a terminal it asks
// twice, because a typing error would go unnoticed.
func readNewSecret(cmd *cobra.Command, what string) (string, error) {
	secret, err := readSecret(cmd, what)
	if err != nil {
		return "", err
	}
	if secret == "" {
		return "", fmt.Errorf("the %s is empty; type it at the prompt or pass it on standard input", what)
	}
	if fd, ok := terminalOf(cmd.InOrStdin()); ok {
		again, err := promptHidden(fd, cmd.ErrOrStderr(), "Enter it again: ")
		if err != nil {
			return "", fmt.Errorf("cannot read the %s: %w", what, err)
		}
		if again != secret {
			return "", errors.New("the two entries differ; nothing was changed")
		}
	}
	return secret, nil
}

// passwordArg returns the password in args[1], or reads it if that argument is omitted. args[0] names the account.
func passwordArg(cmd *cobra.Command, args []string, kind string) (string, error) {
	if len(args) > 1 {
		return args[1], nil
	}
	return readNewSecret(cmd, fmt.Sprintf("password for %s %q", kind, args[0]))
}

// promptHidden reads a line from the terminal fd without echo.
func promptHidden(fd int, prompt io.Writer, check string) (string, error) {
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	// Without a handler, Ctrl-C would end the process and leave the terminal's echo off.
	interrupt := make(chan os.Signal, 1)
	signal.Notify(interrupt, os.Interrupt)
	defer signal.Stop(interrupt)
	type result struct {
		line []byte
		err  error
	}
	done := make(chan result, 1)
	fmt.Fprint(prompt, check)
	defer fmt.Fprintln(prompt)
	go func() { // after an interrupt, this ends with the process
		line, err := term.ReadPassword(fd)
		done <- result{line, err}
	}()
	select {
	case r := <-done:
		return string(r.line), r.err
	case <-interrupt:
		return "", errors.Join(errors.New("interrupted"), term.Restore(fd, state))
	}
}
