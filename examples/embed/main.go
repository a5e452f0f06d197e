// Embed shows how to embed the broker in a program. It listens on one address, prints every published message,
// and publishes one message itself.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"

	"github.com/lacewing-mqtt/lacewing/broker"
)

func main() {
	address := flag.String("address", "127.0.0.1:1883", "address to listen on")
	dir := flag.String("data-dir", "data", "directory for sessions and messages")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := serve(ctx, os.Stdout, broker.Options{Address: *address, DataDir: *dir}); err != nil {
		fmt.Fprintln(os.Stderr, "embed:", err)
		os.Exit(1)
	}
}

// serve runs the broker until ctx ends. Its first line of output is the address that it listens on.
func serve(ctx context.Context, out io.Writer, options broker.Options) error {
	b, err := broker.Start(ctx, options)
	if err != nil {
		return err
	}
	defer b.Close()
	fmt.Fprintln(out, b.Addr())
	printer, err := b.Subscribe("#", func(m broker.Message) { fmt.Fprintf(out, "%s: %s\n", m.Topic, m.Payload) })
	if err != nil {
		return err
	}
	if err := b.Publish(ctx, broker.Message{Topic: "hello", Payload: []byte("from inside")}); err != nil {
		return err
	}
	context.AfterFunc(ctx, printer.Close)
	err = printer.Wait()
	return errors.Join(err, b.Close())
}
