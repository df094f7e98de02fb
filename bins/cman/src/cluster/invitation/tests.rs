//! Tests the server and the client of an invitation together, on the loopback interface. An
//! invitation is a one-time secret with which a new machine fetches the files of the cluster.

use super::{
    ClusterFiles,
    client::fetch,
    server::{listen, serve},
};
use crate::ui::Dialect;
use cman_invitation::{Invitation, Secret};
use cman_io::clock;
use std::{
    io::{Read, Write},
    net::{IpAddr, Ipv4Addr, TcpListener, TcpStream},
    thread,
    time::{Duration, Instant},
};
use zeroize::Zeroizing;

const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// More than any test needs.
const LONG: Duration = Duration::from_secs(60);

/// The configuration is large, so that it does not fit into one encrypted message.
fn files() -> ClusterFiles {
    let config = (0..300_000_u32).map(|at| at.to_be_bytes()[3]).collect();
    ClusterFiles { config: Zeroizing::new(config), key: Zeroizing::new(b"key".to_vec()) }
}

fn invite(valid_for: Duration) -> (TcpListener, Invitation) {
    let listener = TcpListener::bind((HERE, 0)).unwrap();
    let invitation = Invitation {
        address: listener.local_addr().unwrap(),
        cluster: "alpha".into(),
        node: "n4".into(),
        expires: clock::wall().as_secs() + valid_for.as_secs(),
        secret: Secret::random().unwrap(),
    };
    (listener, invitation)
}

fn serve_files(listener: &TcpListener, invitation: &Invitation, valid_for: Duration) {
    let has_ended = || false;
    serve(listener, invitation, &|| Some(files()), has_ended, valid_for);
}

/// The error text of a fetch that has to fail.
fn refusal(invitation: &Invitation) -> String {
    fetch(invitation, Dialect::Cman, |_| Ok(())).map(drop).unwrap_err().to_string()
}

#[test]
fn an_invitation_works_once() {
    let (listener, invitation) = invite(LONG);
    thread::scope(|scope| {
        let server = scope.spawn(|| serve_files(&listener, &invitation, LONG));
        assert!(fetch(&invitation, Dialect::Cman, |_| Ok(())).unwrap() == files());
        server.join().unwrap();
    });
    drop(listener);
    let printed = refusal(&invitation);
    assert!(printed.starts_with("The invitation of n4 has already been used"), "{printed}");
    assert!(printed.contains("cman invite n4"), "{printed}");
}

#[test]
fn only_one_of_many_concurrent_machines_receives_the_files() {
    let (listener, invitation) = invite(LONG);
    let received = thread::scope(|scope| {
        scope.spawn(|| serve_files(&listener, &invitation, LONG));
        let machines: Vec<_> = (0..20)
            .map(|_| scope.spawn(|| fetch(&invitation, Dialect::Cman, |_| Ok(())).is_ok()))
            .collect();
        machines.into_iter().filter_map(|machine| machine.join().ok()).filter(|ok| *ok).count()
    });
    assert_eq!(received, 1);
}

#[test]
fn an_altered_invitation_is_refused_and_does_not_use_up_the_real_one() {
    let (listener, invitation) = invite(LONG);
    thread::scope(|scope| {
        scope.spawn(|| serve_files(&listener, &invitation, LONG));
        let wrong = [
            Invitation { secret: Secret::random().unwrap(), ..invitation.clone() },
            Invitation { node: "n5".into(), ..invitation.clone() },
            Invitation { cluster: "beta".into(), ..invitation.clone() },
            Invitation { expires: invitation.expires + 1, ..invitation.clone() },
        ];
        for wrong in &wrong {
            assert!(refusal(wrong).contains("does not accept this invitation"));
        }
        assert!(fetch(&invitation, Dialect::Cman, |_| Ok(())).is_ok());
    });
}

#[test]
fn an_invitation_expires() {
    // The invitation has expired already, and its server returns soon although no machine has come.
    let (listener, invitation) = invite(Duration::ZERO);
    let began = Instant::now();
    serve_files(&listener, &invitation, Duration::from_millis(50));
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
    let printed = refusal(&invitation);
    assert!(printed.starts_with("The invitation of n4 expired at "), "{printed}");
}

#[test]
fn silent_and_malformed_connections_do_not_block_the_invited_machine() {
    let (listener, invitation) = invite(LONG);
    thread::scope(|scope| {
        scope.spawn(|| serve_files(&listener, &invitation, LONG));

        // These connections stay open, and send nothing.
        let silent = [(); 3].map(|()| TcpStream::connect(invitation.address).unwrap());

        // These send garbage or an incomplete handshake, and must get no answer.
        for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0xff; 4], &[0, 48], &[0, 0], &[0; 50]] {
            let mut stream = TcpStream::connect(invitation.address).unwrap();
            stream.write_all(bytes).unwrap();
            // This fails if the server has already closed the connection.
            let _ = stream.shutdown(std::net::Shutdown::Write);
            assert!(!matches!(stream.read(&mut [0; 1]), Ok(1)), "{bytes:?}");
        }
        assert!(fetch(&invitation, Dialect::Cman, |_| Ok(())).is_ok());
        drop(silent);
    });
}

#[test]
fn each_invitation_has_a_port_of_its_own() {
    // The first port is taken, so the server moves on to a higher one.
    let first = TcpListener::bind((HERE, 0)).unwrap();
    let port = first.local_addr().unwrap().port();
    let second = listen(HERE, port).unwrap();
    assert!(second.local_addr().unwrap().port() > port);

    // No port can be bound on an address that this machine does not have.
    let foreign_address = Ipv4Addr::new(203, 0, 113, 9);
    assert!(listen(foreign_address.into(), port).is_err(), "another machine's");
}
