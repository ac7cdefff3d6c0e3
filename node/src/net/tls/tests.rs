//! Clients and a node on loopback, and files that change under it.

use std::fs;
use std::net::SocketAddr;

use rcgen::ExtendedKeyUsagePurpose as Usage;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::testing::Authority;
use super::*;
use crate::env::transport::{TcpListener, TcpStream};
use crate::net::clients::{Place, Registry};
use crate::net::session::PortKind;
use crate::net::socket::Socket;

/// A socket, and the same at its other end.
async fn connect() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (stream, listener.accept().await.unwrap().0)
}

fn place() -> Place {
    let address = SocketAddr::from(([127, 0, 0, 1], 1));
    Arc::new(Registry::default()).enter(address, address, PortKind::Client, Tick(0), 9).unwrap()
}

/// A client with the certificate of `client` comes to `node`: the name of the node's certificate, and what the node says.
async fn visit(client: &Tls, node: &Tls) -> (Option<String>, Result<Option<String>, Refused>) {
    let ((left, right), place) = (connect().await, place());
    let (dialed, accepted) =
        tokio::join!(client.dial_node("node.example:1", left), node.accept_client(right, &place.client, 9));
    let name = match &dialed {
        Ok(Socket::Tls(stream)) => {
            stream.get_ref().1.peer_certificates().and_then(|it| name::common_name(&it[0]))
        }
        _ => None,
    };
    (name, accepted.map(|it| it.user))
}

#[tokio::test]
async fn clients_show_certificates_if_they_must_and_may_be_users_by_them() {
    let (ours, theirs, directory) = (Authority::new(), Authority::new(), tempfile::tempdir().unwrap());
    let mut settings = ours.settings(directory.path(), "node", &[Usage::ServerAuth]);
    let clock = Clock::system();
    let bob = ours.tls("bob", &[Usage::ClientAuth]);
    // It takes this node for one of its own, and shows a certificate that this one cannot check.
    let elsewhere = tempfile::tempdir().unwrap();
    let own = theirs.settings(elsewhere.path(), "bob", &[]);
    let stranger =
        Tls::open(&TlsSettings { ca_cert_file: settings.ca_cert_file.clone(), ..own }, &clock).unwrap();
    let node = Tls::open(&settings, &clock).unwrap();
    assert!(matches!(visit(&bob, &node).await, (Some(name), Ok(None)) if name == "node"));
    let (_, refused) = visit(&stranger, &node).await;
    let refused = refused.unwrap_err();
    assert!(refused.to_string().contains("invalid peer certificate"), "{refused}");
    assert!(refused.is_worth_telling());
    for auth_clients in [AuthClients::Yes, AuthClients::Optional, AuthClients::No] {
        (settings.auth_clients, settings.auth_clients_user) = (auth_clients, CertificateUser::CommonName);
        let node = Tls::open(&settings, &clock).unwrap();
        let user = visit(&bob, &node).await.1.unwrap();
        assert_eq!(user.as_deref(), (auth_clients != AuthClients::No).then_some("bob"));
        assert_eq!(visit(&stranger, &node).await.1.is_ok(), auth_clients == AuthClients::No);
    }
    (settings.auth_clients, settings.ca_cert_file) = (AuthClients::Yes, PathBuf::new());
    assert!(matches!(Tls::open(&settings, &clock), Err(TlsError::NoAuthorities)));
}

#[tokio::test]
async fn new_files_are_taken_over_and_broken_ones_are_not() {
    let (authority, directory) = (Authority::new(), tempfile::tempdir().unwrap());
    let client = authority.tls("client", &[]);
    let settings = authority.settings(directory.path(), "first", &[]);
    let node = Tls::open(&settings, &Clock::system()).unwrap();
    let shown = async || visit(&client, &node).await.0.unwrap();
    let first = node.present.load().keys.stamps.clone();
    assert_eq!(node.look(first.clone()), first);

    authority.settings(directory.path(), "second", &[]);
    let changed = node.look(first);
    assert_eq!(shown().await, "first", "it may still be written");
    node.look(changed.clone());
    assert_eq!(shown().await, "second");

    let whole = fs::read(&settings.cert_file).unwrap();
    fs::write(&settings.cert_file, &whole[..whole.len() / 2]).unwrap();
    let broken = node.look(changed);
    node.look(broken);
    assert_eq!(shown().await, "second");

    // Other settings: all or nothing.
    let elsewhere = tempfile::tempdir().unwrap();
    let third = authority.settings(elsewhere.path(), "third", &[]);
    let mixed = TlsSettings { key_file: settings.key_file.clone(), ..third.clone() };
    let error = node.set(&mixed).unwrap_err().to_string();
    assert!(error.contains("tls-key-file") && error.contains("node.key"), "{error}");
    assert_eq!(shown().await, "second");
    node.set(&third).unwrap();
    assert_eq!(shown().await, "third");
}

#[test]
fn a_certificate_that_other_nodes_would_refuse_replaces_none() {
    let [here, elsewhere] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let ours = Authority::new().settings(here.path(), "node", &[]);
    let node = Tls::open(&ours, &Clock::system()).unwrap();
    let theirs = Authority::new().settings(elsewhere.path(), "node", &[]);
    let foreign = TlsSettings { ca_cert_file: ours.ca_cert_file.clone(), ..theirs };
    node.check(&foreign).expect("clients may trust another authority than they are trusted by");
    let foreign = TlsSettings { cluster: true, ..foreign };
    assert!(matches!(node.set(&foreign), Err(TlsError::NoNode(..))));
    Tls::open(&foreign, &Clock::system()).unwrap().set(&foreign).expect("it replaces only itself");
    node.set(&TlsSettings { cluster: true, ..ours }).unwrap();
    let ages = Duration::from_secs(5000 * 365 * 24 * 3600);
    assert!(node.present.load().check_as_node(&Clock::system(), ages).is_err());
}

#[tokio::test]
async fn agreed_files_are_waited_for_and_clients_are_asked_for_certificates_meanwhile() {
    let (authority, [here, later]) = (Authority::new(), [(); 2].map(|()| tempfile::tempdir().unwrap()));
    let open = TlsSettings {
        auth_clients: AuthClients::No,
        ca_cert_file: PathBuf::new(),
        ..authority.settings(here.path(), "old", &[])
    };
    let node = Tls::open(&open, &Clock::system()).unwrap();
    let agreed =
        TlsSettings { auth_clients: AuthClients::Yes, ..authority.settings(later.path(), "new", &[]) };
    fs::remove_file(&agreed.key_file).unwrap();
    let no_client = authority.tls("server", &[Usage::ServerAuth]);
    assert!(visit(&no_client, &node).await.1.is_ok());
    assert!(node.follow(&agreed).is_err());
    assert!(visit(&no_client, &node).await.1.is_err());
    authority.settings(later.path(), "new", &[]);
    node.look(node.look(Default::default()));
    assert_eq!(visit(&authority.tls("client", &[]), &node).await.0.unwrap(), "new");
}

#[tokio::test]
async fn who_speaks_no_tls_is_told_so_and_who_says_nothing_can_be_ended() {
    let node = Authority::new().tls("node", &[]);
    let ((mut left, right), one) = (connect().await, place());
    left.write_all(b"*1\r\n$4\r\nPING\r\n").await.unwrap();
    let told = async {
        let mut told = String::new();
        left.read_to_string(&mut told).await.unwrap();
        drop(left);
        told
    };
    let (refused, told) = tokio::join!(node.accept_client(right, &one.client, 9), told);
    assert!(matches!(refused, Err(Refused::NoTls)));
    assert_eq!(told, format!("-{NO_TLS}\r\n"));
    let (_silent, right) = connect().await;
    one.client.kill();
    assert!(matches!(node.accept_client(right, &one.client, 9).await, Err(Refused::Late)));
}

#[tokio::test]
async fn offers_are_taken_until_the_socket_is_full_and_what_is_kept_then_is_flushed() {
    let tls = Authority::new().tls("node", &[]);
    let (left, right) = connect().await;
    let (mut reader, mut writer) =
        tokio::try_join!(tls.dial_node("node.example:1", left), tls.accept_node(right)).unwrap();
    let mut sent = Vec::new();
    for length in [1, 4074, 60_000, 99, 16_384].into_iter().cycle() {
        let bytes: Vec<u8> = (sent.len()..).take(length).map(|at| (at % 251) as u8).collect();
        assert_eq!(writer.offer(&bytes).unwrap(), length);
        sent.extend(bytes);
        if !writer.is_flushed() {
            break;
        }
    }
    let mut come = vec![0; sent.len()];
    tokio::try_join!(writer.flush(), reader.read_exact(&mut come)).unwrap();
    assert!(come == sent && writer.is_flushed());
}
