//! Who may reconfigure a server that has `reconfigDigest`.

use std::fs;
use std::sync::Arc;

use ox_client::{Client, Creation};
use ox_config::{AuthSettings, Config, ConfigSources};
use ox_jute::{Decoder, Jute};
use ox_proto::path::CONFIG_PATH;
use ox_proto::{Acl, ErrorCode, Id, MultiOp, OpCode, ReconfigRequest, ReplyHeader, SetDataRequest};
use ox_server::service::{CoreHandle, Service, ServiceContext, TlsStores};
use ox_server::{ServeError, Server};

use super::ensemble::{TestResult, connect, reserve_port};

/// Sends requests as the console does.
struct LocalClient(Option<CoreHandle>);

impl Service for LocalClient {
    async fn bind(&mut self, _: &Config) -> Result<(), ServeError> {
        Ok(())
    }

    fn tls_stores(&self) -> TlsStores {
        Vec::new()
    }

    fn spawn(&mut self, context: ServiceContext) {
        self.0 = Some(context.core);
    }
}

impl LocalClient {
    /// Sends a request as a superuser, and checks its error code.
    async fn expect_error(&self, op: OpCode, request: &impl Jute, error: ErrorCode) -> TestResult {
        let core = self.0.as_ref().ok_or("the service has not started")?;
        let ids = Arc::from([Id::new("super", ""), Id::new("digest", "super:hash")]);
        let mut record = Vec::new();
        request.encode(&mut record);
        let response = core.execute_request("127.0.0.1:1".parse()?, ids, op, record);
        let header = ReplyHeader::decode(&mut Decoder::new(&response.await?[4..]))?;
        assert_eq!(header.err, error.code(), "{op:?}");
        Ok(())
    }
}

/// Starts an ensemble of one with these additional settings, and checks that only the right
/// password permits a reconfiguration. `anonymous_errors` are the responses to other clients'
/// reconfig and setData.
async fn check_reconfig_access(settings: &str, anonymous_errors: [ErrorCode; 2]) -> TestResult {
    let dir = tempfile::tempdir()?;
    let reserved = [reserve_port()?, reserve_port()?, reserve_port()?];
    let [quorum, election, client] = reserved.each_ref().map(|it| it.local_addr());
    let (quorum, election, client) = (quorum?, election?, client?);
    let member = format!("server.1={quorum}:{};{client}", election.port());
    let (file, data) = (dir.path().join("zoo.cfg"), dir.path().display());
    let digest = AuthSettings::hash_reconfig_password(b"right");
    let text = format!(
        "dataDir={data}\ntickTime=2000\ninitLimit=10\nsyncLimit=5\nadmin.enableServer=false\n\
         standaloneEnabled=false\nreconfigEnabled=true\nreconfigDigest={digest}\n{member}\n\
         {settings}\n"
    );
    fs::write(&file, text)?;
    fs::write(dir.path().join("myid"), "1")?;
    let sources = ConfigSources::from_process(Vec::new(), vec![file.display().to_string()]);
    let mut local = LocalClient(None);
    let server = Server::start_with_service(Config::load(&sources)?, &mut local).await?;
    server.wait_until_ready().await?;

    let request = ReconfigRequest {
        joining_servers: None,
        leaving_servers: None,
        new_members: Some(member),
        current_config_id: -1,
    };
    let log_in = async |client: &Client, password: &'static str| {
        let scheme = AuthSettings::RECONFIG_SCHEME;
        client.add_auth(scheme, Some(password.into())).await
    };
    let refused = connect(&server).await?.reconfig(&request).await;
    assert_eq!(
        refused.err().and_then(|it| it.code()),
        Some(anonymous_errors[0])
    );
    let set = SetDataRequest {
        path: CONFIG_PATH.to_owned(),
        data: None,
        version: -1,
    };
    let multi = [MultiOp::SetData(set.clone())];
    let errors = [
        connect(&server)
            .await?
            .call(OpCode::SetData, &set)
            .await
            .err(),
        connect(&server).await?.multi(&multi).await.err(),
    ];
    assert_eq!(errors.map(|it| it?.code()), [Some(anonymous_errors[1]); 2]);
    local
        .expect_error(OpCode::SetData, &set, ErrorCode::NoAuth)
        .await?;
    local
        .expect_error(OpCode::Reconfig, &request, ErrorCode::ReconfigDisabled)
        .await?;
    drop(local);

    assert!(log_in(&connect(&server).await?, "wrong").await.is_err());
    let client = connect(&server).await?;
    log_in(&client, "right").await?;
    let config = client.reconfig(&request).await?;
    client.set_data(CONFIG_PATH, config.data, -1).await?;

    // The password grants no identity that an ACL can name.
    let mut creation = Creation::new("/owned", "");
    creation.acl = vec![Acl {
        perms: 31,
        id: Id::new("auth", ""),
    }];
    let refused = client.create(creation).await;
    assert_eq!(
        refused.err().and_then(|it| it.code()),
        Some(ErrorCode::InvalidAcl)
    );
    Ok(server.shutdown().await?)
}

const DENIED: [ErrorCode; 2] = [ErrorCode::ReconfigDisabled, ErrorCode::NoAuth];

#[tokio::test]
async fn skip_acl_does_not_permit_reconfig() -> TestResult {
    check_reconfig_access("skipACL=yes", DENIED).await
}

#[tokio::test]
async fn reconfig_password_needs_no_authentication_provider() -> TestResult {
    let settings = "DigestAuthenticationProvider.enabled=false";
    check_reconfig_access(settings, DENIED).await
}

#[tokio::test]
async fn reconfig_password_satisfies_required_schemes() -> TestResult {
    let settings = "enforce.auth.enabled=true\nenforce.auth.schemes=digest";
    check_reconfig_access(settings, [ErrorCode::SessionClosedRequireSaslAuth; 2]).await
}
