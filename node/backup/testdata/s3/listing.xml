<?xml version='1.0' encoding='UTF-8'?>
<ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'>
  <Name>bucket</Name>
  <Prefix/>
  <NextContinuationToken>a&amp;b&#43;&#x25;41</NextContinuationToken>
  <IsTruncated>true</IsTruncated>
  <Contents><Key>p/log/a+b%2B%C3%BC</Key><Generation>7</Generation><ETag>&quot;e&quot;</ETag><Size>3</Size></Contents>
  <Contents><Key><![CDATA[p/log/c]]></Key><Owner><ID>1</ID></Owner><Size>0</Size></Contents>
  <EncodingType>url</EncodingType>
</ListBucketResult>
