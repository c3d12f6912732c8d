<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
  <AssumeRoleWithWebIdentityResult>
    <Audience>sts.amazonaws.com</Audience>
    <Credentials>
      <SessionToken>the/token</SessionToken>
      <SecretAccessKey>the-secret</SecretAccessKey>
      <Expiration>1970-01-01T01:00:00Z</Expiration>
      <AccessKeyId>the-key-1</AccessKeyId>
    </Credentials>
  </AssumeRoleWithWebIdentityResult>
</AssumeRoleWithWebIdentityResponse>
