package personal_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/personal"
)

type Contact struct{ Name, Email string }

type Opened struct {
	Owner   personal.Data[Contact]
	Balance int
}

func newOpened(ctx context.Context, vault *personal.Vault, customer string, contact Contact) (Opened, error) {
	owner, err := vault.Seal(ctx, customer, contact)
	return Opened{Owner: owner}, err
}

func ownerName(ctx context.Context, vault *personal.Vault, event Opened) (string, error) {
	contact, err := vault.Open(ctx, event.Owner)
	if errors.Is(err, personal.ErrErased) {
		return "(erased)", nil
	}
	return contact.Name, err
}

func Example() {
	ctx := context.Background()
	config, stop := startBroker(ctx)
	defer stop()

	vault, err := personal.OpenVault(ctx, config, "customer-keys")
	if err != nil {
		log.Fatal(err)
	}
	defer vault.Close()

	event, err := newOpened(ctx, vault, "customer-17", Contact{"Ada Lovelace", "ada@example.com"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(ownerName(ctx, vault, event))

	if err := vault.Erase(ctx, "customer-17"); err != nil {
		log.Fatal(err)
	}

	fmt.Println(ownerName(ctx, vault, event))
	// Output:
	// Ada Lovelace <nil>
	// (erased) <nil>
}

// startBroker starts a temporary broker, which stands in for a real cluster.
func startBroker(ctx context.Context) (config stream.Config, stop func()) {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	b, err := broker.Start(ctx, broker.Config{DataDir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	return stream.Config{Bootstrap: []string{b.Addr()}}, func() {
		if err := errors.Join(b.Close(), os.RemoveAll(dir)); err != nil {
			log.Fatal(err)
		}
	}
}
