// Writes through go-zookeeper/zk. See tests/clients/failover/driver.rs for the protocol.
//
// It is built in the module of drivers/go.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	sessionTimeout = 30 * time.Second
	pause          = 5 * time.Millisecond
	warmUpWrites   = 10
)

// timeWrite returns the time until a write succeeds, and then pauses.
func timeWrite(client *zk.Conn) time.Duration {
	started := time.Now()
	for {
		_, err := client.Set("/load", make([]byte, 100), -1)
		stall := time.Since(started)
		time.Sleep(pause)
		if err == nil {
			return stall
		}
		var socketError net.Error
		if err != zk.ErrConnectionClosed && err != zk.ErrNoServer && !errors.As(err, &socketError) {
			log.Fatal(err)
		}
	}
}

func measure(servers string, lines <-chan string) {
	var disconnects int32
	hasSession := false
	// The client also reports every failed attempt to reconnect as a disconnect.
	onEvent := func(event zk.Event) {
		if hasSession && event.State == zk.StateDisconnected {
			atomic.AddInt32(&disconnects, 1)
		}
		hasSession = event.State == zk.StateHasSession
	}
	client, _, err := zk.Connect(strings.Split(servers, ","), sessionTimeout,
		zk.WithEventCallback(onEvent), zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		log.Fatal(err)
	}
	for i := 0; i < warmUpWrites; i++ {
		timeWrite(client)
	}
	fmt.Println("ready")
	var longest time.Duration
	for isLast := false; !isLast; {
		select {
		case <-lines:
			isLast = true
		default:
		}
		if stall := timeWrite(client); longest < stall {
			longest = stall
		}
	}
	count := atomic.LoadInt32(&disconnects)
	client.Close()
	fmt.Println(longest.Microseconds(), count, "- -")
}

func main() {
	lines := make(chan string)
	go func() {
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			lines <- input.Text()
		}
		close(lines)
	}()
	for servers := range lines {
		measure(servers, lines)
	}
}
